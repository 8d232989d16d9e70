//! Binds rows as the parameters of a query.

use sqlx::postgres::PgArguments;
use sqlx::query::Query;
use sqlx::{Postgres, SqlSafeStr};

use crate::store::rows::{NewClaim, NewPosition, PrimaryKey};

pub(super) type PgQuery = Query<'static, Postgres, PgArguments>;

/// Builds a query that joins a table to primary keys. It is planned each time, because a plan that was cached while the
/// table was small would keep scanning all of it.
pub(super) fn query_by_keys(sql: impl SqlSafeStr, keys: &[PrimaryKey<'_>]) -> PgQuery {
    bind_keys(sqlx::query(sql).persistent(false), keys)
}

pub(super) fn bind_key(query: PgQuery, key: PrimaryKey<'_>) -> PgQuery {
    query.bind(key.consumer).bind(key.sender).bind(key.name)
}

pub(super) fn bind_keys(query: PgQuery, keys: &[PrimaryKey<'_>]) -> PgQuery {
    query.bind(column(keys, |key| key.consumer)).bind(column(keys, |key| key.sender)).bind(column(keys, |key| key.name))
}

pub(super) fn bind_claim(query: PgQuery, claim: &NewClaim<'_>) -> PgQuery {
    bind_key(query, claim.primary_key)
        .bind(claim.token)
        .bind(claim.fingerprint)
        .bind(claim.occurred_at)
        .bind(claim.retention)
}

pub(super) fn bind_claims(query: PgQuery, claims: &[NewClaim<'_>]) -> PgQuery {
    bind_keys(query, &column(claims, |claim| claim.primary_key))
        .bind(column(claims, |claim| claim.token))
        .bind(column(claims, |claim| claim.fingerprint))
        .bind(column(claims, |claim| claim.occurred_at))
        .bind(column(claims, |claim| claim.retention))
}

pub(super) fn bind_positions(query: PgQuery, positions: &[NewPosition<'_>]) -> PgQuery {
    bind_keys(query, &column(positions, |position| position.primary_key))
        .bind(column(positions, |position| position.number))
        .bind(column(positions, |position| position.token))
}

/// Collects one field of each row, to bind as an array.
pub(super) fn column<R, T>(rows: &[R], field: impl Fn(&R) -> T) -> Vec<T> {
    rows.iter().map(field).collect()
}
