//! Pins the bytes of both fingerprint formats, and which of them a comparison reads.

use sha2::{Digest as _, Sha256};

use super::{basic_fingerprint, fingerprint};
use crate::key::Comparison::{Different, Incomparable, Same};
use crate::key::{Fingerprint, KeyPart, Template, to_hex};

#[test]
fn a_value_keeps_its_format_and_its_bytes() {
    let absent = None::<u8>;
    let complete = Template::new("{a.b}/{c}", &[&1, &2]).unwrap();
    let incomplete = Template::new("{a.b}:{c}", &[&1, &absent]).unwrap();
    let cases: [(&dyn KeyPart, &str); _] = [
        // The basic format.
        (&1, "d5312ed1ff34fce19d6b804eff5a3f5747ada4eaa22f1d49c01e52ddb7875b4b"),
        (&"", "d5312ed198fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855"),
        (&Some((1, 2)), "d5312ed18cfbb00b91e5e3c60b5ba31896d55b522b1be2dccb0645a59bae8775"),
        (&(1, 2), "ce1cbb818cfbb00b91e5e3c60b5ba31896d55b522b1be2dccb0645a59bae8775"),
        (&(1, 2, 3), "4db63ec05e302e7c49d551703d5f938ec352eb4729e614531c0c44c9d082552e"),
        (&(1, 2, 3, 4), "0ecc6af43e474f022aff420581077beb922d20ecf5e8a213b14322ad3077169c"),
        (&complete, "36b26af305444b0f4495fb9629ecbfa80d99a8ec1a20d06800ca5a3d5f4fd276"),
        // The extended format.
        (&absent, "44136fa3d5312ed100000000191fca71426be76b03d256093d9cabbca2e01ce3"),
        (&Some((1, "")), "44136fa3d5312ed1000000001b9aa458444de136e5b6d98091f8cc33580a0088"),
        (&(1, absent), "cc9772a1ce1cbb810000000092d5a6d8b3f2ca71d5c14e8ee7edb97876db2cf9"),
        (&(1, 2, absent), "593342254db63ec0000000006cfc7267199b4cde0e30d5140bed05db908cadaa"),
        (&(1, 2, 3, absent), "f08247270ecc6af400000000d34baf2aca6342601d70a121f3efc79a2e9fe150"),
        (&incomplete, "cc9772a1a506d4d4a506d4d492d5a6d8b3f2ca71d5c14e8ee7edb97876db2cf9"),
    ];
    for (value, expected) in cases {
        assert_eq!(to_hex(Fingerprint::of_value(value).as_bytes()), expected);
    }
}

#[test]
fn a_template_keeps_its_tags() {
    for (source, layout, fields) in [
        ("{id}", "{}", "{0}"),
        ("v2:{cmd.a.b()}!", "v2:{}!", "v2:{1.a.b()}!"),
        ("{{{cmd}}}", "{{{}}}", "{{{1}}}"),
        (r#"{cmd["a.b"][0]}"#, "{}", r#"{1["a.b"][0]}"#),
        ("{r#in.r#type.r#fn}", "{}", "{2.type.fn}"),
        ("{self.r#type}", "{}", "{self.type}"),
        ("{identity}", "{}", "{identity}"),
    ] {
        let tags = [layout, source, fields].map(|text| to_hex(&Sha256::digest(text)[..4]));
        let stored = fingerprint(source, &["id", "cmd", "in"], &[&1]);
        assert_eq!(to_hex(&stored.as_bytes()[..12]), tags.concat(), "{source}");
    }
}

#[test]
fn the_last_20_bytes_decide_whether_the_content_is_the_same() {
    for request in [Fingerprint::of_value(&1), fingerprint("{a}", &["a"], &[&1])] {
        for index in 0..32 {
            let mut stored = request.as_bytes().to_vec();
            stored[index] ^= 1;
            assert_eq!(request.compare(&stored), if index < 12 { Same } else { Different }, "byte {index}");
        }
        assert_eq!(request.compare(&[request.as_bytes(), &[0]].concat()), Incomparable);
    }
}

#[test]
fn a_plain_value_or_tuple_is_compared_only_with_the_template_of_its_layout() {
    let templates = ["{a}", "{a}:{b}", "{a}:{b}:{c}", "{a}:{b}:{c}:{d}", "{a}/{b}"];
    // `Some` gives the basic format, and `None` the extended one.
    for first in [Some(1), None] {
        let values: [&dyn KeyPart; _] = [&first, &(first, 2), &(first, 2, 3), &(first, 2, 3, 4)];
        for (value, same_layout) in values.into_iter().zip(templates) {
            let unnamed = Fingerprint::of_value(value);
            for template in templates {
                let named = fingerprint(template, &[], &vec![&9 as &dyn KeyPart; template.matches('{').count()]);
                let expected = if template == same_layout { Different } else { Incomparable };
                let comparisons = [named.compare(unnamed.as_bytes()), unnamed.compare(named.as_bytes())];
                assert_eq!(comparisons, [expected; 2], "{first:?} in {same_layout}, and {template}");
            }
        }
    }
}

#[test]
fn fingerprint_formats_are_stable() {
    assert_eq!(Fingerprint::of_value(&100).as_bytes(), basic_fingerprint("{content}", "100"));
    assert_eq!(Fingerprint::of_value(&("a:", "")).as_bytes(), basic_fingerprint("{0}:{1}", "a%3A:"));

    let [layout, source, fields, content] =
        ["{}/{}", "{cmd.to}/{cmd.pair}", "{1.to}/{1.pair}", "a/%25none:5"].map(Sha256::digest);
    assert_eq!(
        fingerprint("{cmd.to}/{cmd.pair}", &["key", "cmd"], &[&"a", &(None::<u8>, 5)]).as_bytes(),
        [&layout[..4], &source[..4], &fields[..4], &content[12..]].concat(),
    );
}

#[test]
fn only_templates_with_the_same_fields_are_compared() {
    let stored = fingerprint("{from.type}", &["from", "to"], &[&1]);
    let cases = [
        ("{from.type}", ["from", "to"], Different),
        ("{from.type}", ["to", "from"], Different),
        ("{payer.type}", ["payer", "to"], Different),
        ("{r#in.r#type}", ["in", "to"], Different),
        ("{to.type}", ["from", "to"], Incomparable),
        ("{from.id}", ["from", "to"], Incomparable),
        ("v2:{from.type}", ["from", "to"], Incomparable),
    ];
    for (template, parameters, expected) in cases {
        assert_eq!(fingerprint(template, &parameters, &[&2]).compare(stored.as_bytes()), expected, "{template}");
    }
}

#[test]
fn basic_fingerprints_of_incomplete_tuples_never_reject_the_same_request() {
    let incomplete = fingerprint("{pair}/{cents}", &[], &[&(None::<u8>, 5), &100]);
    for (content, expected) in [("%none/100", Incomparable), ("%none/900", Different), ("1:5/100", Different)] {
        assert_eq!(incomplete.compare(&basic_fingerprint("{pair}/{cents}", content)), expected, "{content}");
    }
    // The basic format has a different digest for this value, so the first tag must differ too.
    let stored = Fingerprint::of_value(&Some((None::<u8>, 5)));
    assert_ne!(stored.as_bytes()[..4], Sha256::digest("{content}")[..4]);
}

#[test]
fn stored_fingerprints_of_the_wrong_length_are_incomparable() {
    let fingerprint = Fingerprint::of_value(&1);
    for len in [0, 4, 31] {
        assert_eq!(fingerprint.compare(&fingerprint.as_bytes()[..len]), Incomparable);
    }
}
