//! The tutorial's route, while it cannot store a letter.

use std::pin::pin;

use servers::eventually;

use super::deployment::Deployment;
use super::redeliver::credit;

const REFUSE_LETTERS: &str = "ALTER TABLE dead_letters ADD CONSTRAINT refuse CHECK (false)";
const ACCEPT_LETTERS: &str = "ALTER TABLE dead_letters DROP CONSTRAINT refuse";

/// Returns a service that cannot store letters, with a handler that first runs the SQL in `fault`.
async fn refusing_letters(fault: &str) -> Deployment {
    let mut deployment = Deployment::new().await;
    deployment.restart_with_fault(fault).await;
    deployment.execute(REFUSE_LETTERS).await;
    deployment
}

async fn wait_for_tries(deployment: &Deployment, tries: i64) {
    eventually("the route tries to store the letter", async || deployment.tries_to_store().await >= tries).await;
}

async fn assert_one_damaged_letter(deployment: &Deployment) {
    assert_eq!(deployment.letters().await, [format!("{} damaged", deployment.tries_to_store().await)]);
    assert_eq!(deployment.balance().await, 500);
}

#[tokio::test]
async fn a_damaged_event_is_answered_only_once_its_letter_is_stored() {
    // After an error, the provider's redelivery would credit the account again.
    let deployment = refusing_letters("ROLLBACK").await;
    let mut response = pin!(deployment.send(credit("a", 1)));
    tokio::select! {
        response = &mut response => panic!("the route gave up with {response:?}"),
        () = wait_for_tries(&deployment, 2) => {}
    }

    deployment.execute(ACCEPT_LETTERS).await;
    assert_eq!(response.await, "dead letter");
    assert_one_damaged_letter(&deployment).await;
}

#[tokio::test]
async fn a_damaged_letter_is_stored_after_the_provider_has_hung_up() {
    let deployment = refusing_letters("COMMIT").await;
    tokio::select! {
        response = deployment.send(credit("a", 1)) => panic!("the route gave up with {response:?}"),
        () = wait_for_tries(&deployment, 1) => {}
    }
    // The redelivery does not report the damage.
    assert_eq!(deployment.send(credit("a", 1)).await, "duplicate");
    wait_for_tries(&deployment, deployment.tries_to_store().await + 1).await;

    deployment.execute(ACCEPT_LETTERS).await;
    eventually("the letter is stored", async || !deployment.letters().await.is_empty()).await;
    assert_one_damaged_letter(&deployment).await;
}

/// Otherwise each redelivery during an outage would leave a task behind.
#[tokio::test]
async fn any_other_letter_is_left_to_a_redelivery() {
    let deployment = refusing_letters("").await;
    assert_eq!(deployment.send("{").await, "failed");
    assert_eq!(deployment.tries_to_store().await, 1);

    deployment.execute(ACCEPT_LETTERS).await;
    assert_eq!(deployment.send("{").await, "dead letter");
    assert_eq!(deployment.letters().await, ["2 waiting"]);
}
