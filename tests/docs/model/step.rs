//! The pages' steps, one of which a run can leave out.

macro_rules! steps {
    ($($step:ident from $seed:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub(super) enum Step {
            $($step,)*
        }

        /// Each step, with the seed at which the search for a history that needs it begins.
        pub(super) const STEPS: &[(Step, usize)] = &[$((Step::$step, $seed)),*];
    };
}

steps! {
    // Stop and convert
    ChangePurpose from 3,
    FinishQueue from 8,
    RetireOldVersion from 73,
    SettleCallers from 463,
    RepairAfterConversion from 3,
    // Rewrite the rows
    RewriteSenderOfClaims from 62,
    RewriteSenderOfPositions from 2,
    RewriteEntity from 34,
    RewriteNumber from 515,
    // Split or merge handlers
    CopyClaims from 36,
    CopyPositions from 126,
    // Rebuild the rows
    DeleteClaims from 3,
    DeletePositions from 247,
    ImportClaims from 73,
    StorePositions from 46,
    IncludeDeleted from 133,
    IncludeRefused from 433,
    // Settle a message
    StoreClaimsToSettle from 5250,
    CorrectEffects from 0,
    // Rerun a message
    StoreClaimsToRerun from 419,
    SettleInstead from 150,
    UseOneTransaction from 870,
    Undo from 240,
    DeleteClaim from 0,
    Deliver from 0,
    // With a sequence
    Stop from 211,
    RepairEarlier from 1441,
    RerunLater from 181,
    MoveUp from 121,
    MoveDown from 331,
    InsertPosition from 1171,
}
