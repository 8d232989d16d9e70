use super::contention::Sharing::{Alone, Concurrent, InTurns};
use super::recovery::{Ending, Step, next_step};

#[test]
fn only_an_error_from_running_alone_is_a_result() {
    assert_eq!(next_step(Concurrent, Ending::RolledBack, 0), Step::Split);
    assert_eq!(next_step(InTurns, Ending::RolledBack, 0), Step::Split);
    assert_eq!(next_step(Alone, Ending::RolledBack, 0), Step::Report);
}

#[test]
fn an_undone_message_is_blamed_only_if_its_predecessors_succeed() {
    assert_eq!(next_step(Concurrent, Ending::Undone, 0), Step::ReportProvisionally);
}

#[test]
fn conflicts_are_repeated_a_limited_number_of_times() {
    for (sharing, last_resort) in [(Concurrent, Step::Split), (InTurns, Step::Split), (Alone, Step::Report)] {
        assert_eq!(next_step(sharing, Ending::Conflict, 1), Step::Repeat);
        assert_eq!(next_step(sharing, Ending::Conflict, 5), last_resort);
    }
    assert_eq!(next_step(Alone, Ending::PossibleDeadlock, 0), Step::Repeat);
    assert_eq!(next_step(Alone, Ending::PossibleDeadlock, 1), Step::Report);
}

#[test]
fn messages_that_may_have_committed_something_do_not_run_again() {
    for sharing in [Concurrent, InTurns, Alone] {
        assert_eq!(next_step(sharing, Ending::EndedEarly { exposed: 1 }, 0), Step::Report);
        assert_eq!(next_step(sharing, Ending::EndedEarly { exposed: 3 }, 0), Step::FailExposed(3));
        assert_eq!(next_step(sharing, Ending::CommittedEarly, 0), Step::FailClaimed);
        assert_eq!(next_step(sharing, Ending::Outage, 0), Step::Abort);
    }
}

#[test]
fn only_a_refusal_that_a_message_also_gets_alone_is_an_outage() {
    assert_eq!(next_step(Concurrent, Ending::Refused, 0), Step::TryAlone);
    assert_eq!(next_step(InTurns, Ending::Refused, 0), Step::TryAlone);
    assert_eq!(next_step(Alone, Ending::Refused, 0), Step::Abort);
}
