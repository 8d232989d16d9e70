#[cfg_attr(doc, doc = " # Idempotency …")]
async fn ship(
    &self,
    #[cfg(doc)]
    pool: &::idempotent_runtime::__private::MySqlPool,
    #[cfg(not(doc))]
    __pool: &::idempotent_runtime::__private::MySqlPool,
    order: Order,
) -> Result<::idempotent_runtime::Outcome<()>, ShippingError> {
    #[cfg(doc)]
    let __pool = pool;
    let __claim = &::idempotent_runtime::__private::register!(
        ::idempotent_runtime::__private::Handler { consumer : "shop.ship", key :
        "{self.region}:{order.id}", sender : "", retention : 2592000, entity : "",
        fingerprint : "", parameters : & ["order"], options : "", },
        8898434360688487989u64
    )
        .claim(&[&self.region, &order.id], &[], &[], &[]);
    return ::idempotent_runtime::__private::report_single(
        ::idempotent_runtime::__private::process(
                __pool,
                ::idempotent_runtime::__private::Call::single(__claim),
                async move |__transaction, __work| {
                    if let ::core::option::Option::Some(__result) = ::core::option::Option::None::<
                        Result<(), ShippingError>,
                    > {
                        return __result;
                    }
                    let tx: &mut MySqlTransaction<'_> = { __transaction };
                    let mut order = { order };
                    {
                        order.carrier = self.carrier.clone();
                        order.save(tx).await?;
                        Ok(())
                    }
                },
            )
            .await,
    );
}
