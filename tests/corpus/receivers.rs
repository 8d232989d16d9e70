//! Methods with every kind of receiver.

mod shared_self_returns_a_borrow {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};

    struct Shop {
        name: String,
    }

    impl Shop {
        #[idempotent(key = "{event.id}", sender = "{self.name}")]
        async fn sell(&self, tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<&String> {
            book(tx, event.cents).await?;
            Ok(&self.name)
        }
    }

    sends!(|shop: &Shop, pool: &SqlitePool, event: &Event| shop.sell(pool, event));
}

mod mut_ref_self_changes_its_key_field {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};

    struct Cursor {
        offset: i64,
        seen: Vec<String>,
    }

    impl Cursor {
        #[idempotent(key = "{self.offset}")]
        async fn advance(&mut self, tx: &mut SqliteTransaction<'_>, event: Event) -> sqlx::Result<usize> {
            book(tx, event.cents).await?;
            self.offset += 1;
            self.seen.push(event.id);
            Ok(self.seen.len())
        }
    }

    sends!(|cursor: &mut Cursor, pool: &SqlitePool, event: Event| cursor.advance(pool, event));
}

mod owned_self_is_destructured {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent, note};

    struct Refund {
        id: String,
        reason: String,
        cents: i64,
    }

    impl Refund {
        #[idempotent(key = "{self.id}")]
        async fn apply(self, tx: &mut SqliteTransaction<'_>) -> sqlx::Result<String> {
            let Self { id, reason, cents } = self;
            book(tx, -cents).await?;
            note(tx, reason).await?;
            Ok(id)
        }
    }

    sends!(|refund: Refund, pool: &SqlitePool| refund.apply(pool));
}

mod mut_self_is_returned {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    struct Basket {
        id: u64,
        prices: Vec<i64>,
    }

    impl Basket {
        #[idempotent(key = "{self.id}")]
        async fn check_out(mut self, tx: &mut SqliteTransaction<'_>) -> sqlx::Result<Self> {
            while let Some(cents) = self.prices.pop() {
                book(tx, cents).await?;
            }
            Ok(self)
        }
    }

    sends!(|basket: Basket, pool: &SqlitePool| basket.check_out(pool));
}

mod mut_self_is_only_assigned {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    struct Draft {
        id: u64,
        lines: Vec<String>,
    }

    impl Draft {
        #[idempotent(key = "{self.id}")]
        async fn reset(mut self, tx: &mut SqliteTransaction<'_>) -> sqlx::Result<()> {
            note(tx, self.lines.concat()).await?;
            self = Self { lines: vec!["reset".to_owned()], ..self };
            note(tx, format!("{}: {:?}", self.id, self.lines)).await
        }
    }

    sends!(|draft: Draft, pool: &SqlitePool| draft.reset(pool));
}

mod owned_self_is_send_but_not_sync {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use std::cell::Cell;

    struct Meter {
        id: u64,
        reading: Cell<i64>,
    }

    impl Meter {
        #[idempotent(key = "{self.id}")]
        async fn bill(self, tx: &mut SqliteTransaction<'_>) -> sqlx::Result<i64> {
            let cents = self.reading.replace(0);
            book(tx, cents).await?;
            Ok(self.reading.get())
        }
    }

    sends!(|meter: Meter, pool: &SqlitePool| meter.bill(pool));
}

mod arc_self_moves_into_a_task {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use std::sync::Arc;

    struct Pricer {
        rate: i64,
    }

    impl Pricer {
        #[idempotent(key = "{id}")]
        async fn price(self: Arc<Self>, tx: &mut SqliteTransaction<'_>, id: u64, units: i64) -> sqlx::Result<()> {
            let cents = tokio::spawn(async move { self.rate * units }).await.map_err(std::io::Error::other)?;
            book(tx, cents).await
        }
    }

    sends!(|pricer: Arc<Pricer>, pool: &SqlitePool| pricer.price(pool, 1, 2));
}

mod borrowed_arc_self_is_cloned {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use std::sync::Arc;

    struct Hub {
        fee: i64,
    }

    impl Hub {
        #[idempotent(key = "{id}")]
        async fn subscribe(
            self: &Arc<Self>,
            tx: &mut SqliteTransaction<'_>,
            id: &str,
        ) -> sqlx::Result<std::sync::Weak<Self>> {
            book(tx, self.fee).await?;
            Ok(Arc::downgrade(self))
        }
    }

    sends!(|hub: &Arc<Hub>, pool: &SqlitePool| hub.subscribe(pool, "a"));
}

mod boxed_self_gives_up_one_field {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    struct Job {
        id: u64,
        payload: String,
        label: String,
    }

    impl Job {
        #[idempotent(key = "{self.id}")]
        async fn run(self: Box<Self>, tx: &mut SqliteTransaction<'_>) -> sqlx::Result<usize> {
            note(tx, self.payload).await?;
            Ok(self.label.len())
        }
    }

    sends!(|job: Box<Job>, pool: &SqlitePool| job.run(pool));
}

mod pinned_self_is_reborrowed {
    use crate::support::{Event, SqlitePool, SqliteTransaction, book, idempotent};
    use std::pin::Pin;

    struct Counter {
        total: i64,
    }

    impl Counter {
        fn add(mut self: Pin<&mut Self>, cents: i64) {
            self.total += cents;
        }

        #[idempotent(key = "{event.id}")]
        async fn count(mut self: Pin<&mut Self>, tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
            self.as_mut().add(event.cents);
            book(tx, self.total).await?;
            self.get_mut().total = 0;
            Ok(())
        }
    }

    sends!(|counter: Pin<&mut Counter>, pool: &SqlitePool, event: &Event| counter.count(pool, event));
}

mod pinned_box_is_not_unpin {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use std::marker::PhantomPinned;
    use std::pin::Pin;

    struct Anchor {
        cents: i64,
        _pinned: PhantomPinned,
    }

    impl Anchor {
        #[idempotent(key = "{id}")]
        async fn settle(self: Pin<Box<Self>>, tx: &mut SqliteTransaction<'_>, id: u32) -> sqlx::Result<()> {
            book(tx, self.as_ref().get_ref().cents).await
        }
    }

    sends!(|anchor: Pin<Box<Anchor>>, pool: &SqlitePool| anchor.settle(pool, 1));
}

mod rc_self_on_one_thread {
    use crate::support::{Event, SqliteTransaction, book, idempotent};
    use std::cell::RefCell;
    use std::rc::Rc;

    struct Session {
        history: RefCell<Vec<i64>>,
    }

    impl Session {
        #[idempotent(key = "{event.id}")]
        async fn track(self: Rc<Self>, tx: &mut SqliteTransaction<'_>, event: &Event) -> sqlx::Result<()> {
            book(tx, event.cents).await?;
            self.history.borrow_mut().push(event.cents);
            Ok(())
        }
    }
}

mod copy_enum_self_is_matched {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};

    #[derive(Clone, Copy)]
    enum Plan {
        Free,
        Seats(u16),
    }

    impl Plan {
        const SEAT: i64 = 900;

        #[idempotent(key = "{month}")]
        async fn renew(self, tx: &mut SqliteTransaction<'_>, month: &str) -> sqlx::Result<()> {
            book(
                tx,
                match self {
                    Self::Free => 0,
                    Self::Seats(seats) => i64::from(seats) * Self::SEAT,
                },
            )
            .await
        }
    }

    sends!(|plan: Plan, pool: &SqlitePool| plan.renew(pool, "2026-01"));
}

mod trait_method_on_a_reference {
    use crate::support::{SqlitePool, SqliteTransaction, book, idempotent};
    use idempotent_runtime::Outcome;
    use std::future::Future;

    trait Sink {
        fn accept(self, pool: &SqlitePool, id: u64) -> impl Future<Output = sqlx::Result<Outcome<()>>> + Send;
    }

    impl Sink for &mut Vec<i64> {
        #[idempotent(key = "{id}")]
        async fn accept(self, tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
            book(tx, self.iter().sum()).await?;
            self.clear();
            Ok(())
        }
    }
}

mod nested_impl_has_its_own_self {
    use crate::support::{SqlitePool, SqliteTransaction, idempotent, note};

    struct Printer {
        prefix: String,
    }

    impl Printer {
        #[idempotent(key = "{id}")]
        async fn print(self, tx: &mut SqliteTransaction<'_>, id: u64) -> sqlx::Result<()> {
            struct Padded(u64);
            impl std::fmt::Display for Padded {
                fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    write!(f, "{:08}", self.0)
                }
            }
            note(tx, format!("{}{}{}", self.prefix, self::SEPARATOR, Padded(id))).await
        }
    }

    const SEPARATOR: char = '-';

    sends!(|printer: Printer, pool: &SqlitePool| printer.print(pool, 1));
}
