//! The library's internal trait items do not clash with those of another bound on the database.

use idempotent_runtime::Database;

trait Tuning {
    const MAX_ROWS: usize = 7;

    fn now() -> usize {
        1
    }
}

impl Tuning for sqlx::Sqlite {}

fn own_items<DB: Database + Tuning>() -> [usize; 2] {
    [DB::MAX_ROWS, DB::now()]
}

#[test]
fn the_users_items_are_chosen() {
    assert_eq!(own_items::<sqlx::Sqlite>(), [7, 1]);
}
