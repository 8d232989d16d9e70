//! The stored data of every format, and migrations. See `README.md` in this folder.

/// Declares one test per database for each function, which is generic over [`harness::Engine`].
macro_rules! test_on_all_databases {
    ($($test:ident),* $(,)?) => {
        test_on_all_databases!(@on postgres Postgres $($test)*);
        test_on_all_databases!(@on mariadb MySql $($test)*);
        test_on_all_databases!(@on sqlite Sqlite $($test)*);
    };
    (@on $module:ident $database:ident $($test:ident)*) => {
        mod $module {$(
            #[tokio::test]
            async fn $test() {
                Box::pin(super::$test::<sqlx::$database>()).await;
            }
        )*}
    };
}

mod connection_limits;
mod foreign_tables;
mod format1;
mod format2;
mod format3;
mod format4;
mod format5;
mod format6;
mod format7;
mod golden;
mod harness;
mod hidden_tables;
mod interruptions;
mod nanoseconds;
mod privileges;
mod schemas;
mod sql_files;
mod startup_checks;
