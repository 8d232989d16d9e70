#[cfg_attr(doc, doc = " # Idempotency …")]
async fn ship(
    &self,
    pool: &::idempotent_runtime::__private::MySqlPool,
    order: Order,
) -> Result<::idempotent_runtime::Outcome<()>, ShippingError> {
    let claim = &::idempotent_runtime::__private::register!(
        ::idempotent_runtime::__private::Handler { consumer : "shop.ship", key :
        "{self.region}:{order.id}", sender : "", retention : 2592000, entity : "",
        fingerprint : "", options : "", }, 8898434360688487989u64
    )
        .claim(&[&self.region, &order.id], &[], &[], &[]);
    return ::idempotent_runtime::deliver(
            pool,
            claim,
            async move |transaction| {
                if let ::core::option::Option::Some(first) = ::core::option::Option::None::<
                    Result<(), ShippingError>,
                > {
                    return first;
                }
                let tx: &mut MySqlTransaction<'_> = { transaction };
                let mut order = { order };
                {
                    order.carrier = self.carrier.clone();
                    order.save(tx).await?;
                    Ok(())
                }
            },
        )
        .await;
}
