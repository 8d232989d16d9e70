//! The caller's transaction, for as long as a joined delivery has it.

use std::ops::{Deref, DerefMut};

use crate::database::Joinable;
use crate::store::on_drop::OnDrop;

/// Rolls an unfinished delivery back when it is dropped, as it is with the call's future, or by a panic.
pub struct Borrowed<'t, X: Joinable> {
    transaction: &'t mut X,
    on_drop: OnDrop,
}

impl<'t, X: Joinable> Borrowed<'t, X> {
    pub(super) fn new(transaction: &'t mut X) -> Self {
        Self { transaction, on_drop: OnDrop::Nothing }
    }

    pub(super) fn split(&mut self) -> (&mut <X::Database as sqlx::Database>::Connection, &mut OnDrop) {
        (self.transaction.connection(), &mut self.on_drop)
    }
}

impl<X: Joinable> Deref for Borrowed<'_, X> {
    type Target = X;

    fn deref(&self) -> &X {
        self.transaction
    }
}

impl<X: Joinable> DerefMut for Borrowed<'_, X> {
    fn deref_mut(&mut self) -> &mut X {
        self.transaction
    }
}

impl<X: Joinable> Drop for Borrowed<'_, X> {
    fn drop(&mut self) {
        self.on_drop.roll_back::<X::Database>(self.transaction.connection());
    }
}
