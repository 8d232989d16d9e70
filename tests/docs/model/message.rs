//! The messages that the senders produce.

use fastrand::Rng;

/// A payment or an update of an order.
#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    /// Identifies the message in the model. No handler uses it in a claim.
    pub(super) index: usize,
    pub(super) tenant: &'static str,
    /// Unique for the tenant. The newest messages' ids equal the orders' ids, so a new key can equal an old one.
    pub(super) id: i64,
    pub(super) order: i64,
    /// Counts the order's messages from 1.
    pub(super) version: i64,
    /// The creation time. It never falls as the version rises, but can stay the same.
    pub(super) second: i64,
    pub(super) kind: Kind,
    pub(super) arrival: Arrival,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Kind {
    Payment,
    Update,
}

/// When a message is first delivered.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Arrival {
    /// More than one retention before the operator begins.
    Old,
    Recent,
    /// Created among the recent ones, but still on its way when the operator begins.
    Late,
    /// Created after the operator has finished.
    New,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Tenants {
    One,
    SecondAfterwards,
    Two,
}

impl Message {
    pub(super) fn has_order_of(&self, other: &Self) -> bool {
        (self.tenant, self.order) == (other.tenant, other.order)
    }
}

/// Returns the messages in the order of their versions.
pub(super) fn generate(rng: &mut Rng, tenants: Tenants, has_ties: bool, has_late: bool) -> Vec<Message> {
    // Each order has its tenant, its id, and its messages' ids. The last of them is new.
    let mut orders = vec![("acme", 7, &[1, 2, 3, 4, 8][..]), ("acme", 8, &[5, 6, 7])];
    if tenants != Tenants::One {
        orders.push(("globex", 7, &[1, 2, 3]));
    }

    let mut messages = Vec::new();
    for (tenant, order, ids) in orders {
        let newest = i64::try_from(ids.len()).unwrap();
        let last_old = rng.i64(0..newest);
        let late = has_late.then(|| rng.i64(1..newest - 1));
        let mut second = 1_700_000_000;
        for (version, &id) in (1..).zip(ids) {
            let arrival = if version == newest || (tenant == "globex" && tenants == Tenants::SecondAfterwards) {
                Arrival::New
            } else if late == Some(version) {
                Arrival::Late
            } else if version <= last_old {
                Arrival::Old
            } else {
                Arrival::Recent
            };
            second += i64::from(!has_ties || rng.bool());
            let kind = if rng.bool() { Kind::Payment } else { Kind::Update };
            messages.push(Message { index: 0, tenant, id, order, version, second, kind, arrival });
        }
    }
    rng.shuffle(&mut messages);
    messages.sort_by_key(|message| message.version);
    messages.into_iter().enumerate().map(|(index, message)| Message { index, ..message }).collect()
}
