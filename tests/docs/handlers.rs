//! Runs the guide's handlers under the restricted account, with one module for each page.

mod batches;

mod transactions {
    use crate::fixture::Fixture;

    include_page!("transactions");

    #[tokio::test]
    async fn a_joined_handler_counts_once_the_caller_commits() {
        let db = Fixture::new().await;
        let mut tx = db.app.begin().await.unwrap();
        book_payment(&mut tx, "1", 500).await.unwrap();
        tx.rollback().await.unwrap();

        assert_eq!(on_message(&db.app, "1", 500).await.unwrap(), Outcome::Processed(()));
        assert_eq!(on_message(&db.app, "1", 500).await.unwrap(), Outcome::Duplicate);
        refund_all(&db.app, "1").await.unwrap();
        assert_eq!(db.count("payments WHERE cents = -500").await, 1);
    }
}

mod order {
    use crate::fixture::Fixture;

    include_page!("order");

    #[tokio::test]
    async fn the_newest_version_wins() {
        let db = Fixture::new().await;
        for (version, status) in [(1, "open"), (3, "shipped"), (2, "paid")] {
            update_order(&db.app, &Order { id: "7".to_owned(), version, status: status.to_owned() }).await.unwrap();
        }
        assert_eq!(db.count("orders WHERE status = 'shipped'").await, 1);
    }

    #[tokio::test]
    async fn an_early_entry_runs_when_it_is_redelivered() {
        let db = Fixture::new().await;
        for (version, is_ok) in [(1, true), (3, false), (2, true), (3, true), (2, true)] {
            assert_eq!(book_entry(&db.app, &Entry { account: 7, version, cents: version }).await.is_ok(), is_ok);
        }
        assert_eq!((db.count("payments").await, db.count("payments WHERE cents = id").await), (3, 3));
    }

    #[tokio::test]
    async fn a_restart_after_a_purge_does_not_rerun_copies_of_events() {
        let db = Fixture::new().await;
        let topic = "eu/order-events";
        for expected in [None, Some(4)] {
            let pool = db.app.clone();
            let start = tokio::spawn(async move { next_offset(&pool, topic, 0).await }).await.unwrap().unwrap();
            assert_eq!(start, expected);
            for (offset, id) in (0..).zip(["a", "b", "a", "b"]) {
                let record =
                    Record { topic: topic.to_owned(), partition: 0, offset, event_id: id.to_owned(), cents: 5 };
                on_record(&db.app, &record).await.unwrap();
            }
            assert_eq!(db.count("payments").await, 2);
            db.execute("DELETE FROM processed_messages").await;
        }
    }
}

mod services {
    use std::sync::Mutex;

    use crate::fixture::Fixture;

    include_page!("services");

    /// Records the keys that it receives, and loses its first reply.
    #[derive(Default)]
    struct PaymentApi {
        keys: Mutex<Vec<String>>,
    }

    impl PaymentApi {
        async fn charge(&self, _order: &str, key: &str) -> anyhow::Result<String> {
            tokio::task::yield_now().await;
            let mut keys = self.keys.lock().unwrap();
            keys.push(key.to_owned());
            anyhow::ensure!(keys.len() > 1, "timed out");
            Ok("ch_1".to_owned())
        }
    }

    #[tokio::test]
    async fn a_retry_sends_the_same_idempotency_key() {
        let db = Fixture::new().await;
        db.execute("INSERT INTO orders (id) VALUES ('7')").await;
        let api = PaymentApi::default();
        charge_order(&db.app, "7", &api).await.unwrap_err();
        charge_order(&db.app, "7", &api).await.unwrap();

        let keys = api.keys.into_inner().unwrap();
        assert_eq!(keys[0], keys[1]);
        assert_eq!(db.count("orders WHERE charge = 'ch_1'").await, 1);
    }
}

/// This page's code blocks are tests themselves.
mod testing {
    include_page!("testing");
}
