#[cfg_attr(doc, doc = " # Idempotency …")]
async fn capture(
    pool: &<Tx<'static> as ::idempotent_runtime::__private::Tx>::Pool,
    payment: &Payment,
) -> ::core::result::Result<
    ::idempotent_runtime::Outcome<
        <Captured as ::idempotent_runtime::__private::HandlerResult>::Ok,
    >,
    <Captured as ::idempotent_runtime::__private::HandlerResult>::Err,
> {
    let claim = &::idempotent_runtime::__private::register!(
        ::idempotent_runtime::__private::Handler { consumer : "shop.capture", key :
        "{payment.id}", sender : "{payment.provider}", retention : 604800, entity : "",
        fingerprint : "", options : "", }, 300714677543533689u64
    )
        .claim(&[&payment.id], &[&payment.provider], &[], &[]);
    let claim: &Claim = { claim };
    return ::idempotent_runtime::deliver(
            pool,
            claim,
            async move |transaction| {
                if let ::core::option::Option::Some(first) = ::core::option::Option::None::<
                    Captured,
                > {
                    return first;
                }
                let tx: &mut Tx<'_> = { transaction };
                {
                    let key = claim.idempotency_key("capture");
                    payment.capture(tx, &key).await
                }
            },
        )
        .await;
}
