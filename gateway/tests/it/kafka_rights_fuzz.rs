//! Requests about logins, users and rules like those of a client that knows what is there.

use bytes::Bytes;
use esker_kafka::{
    Api, Request, alter_client_quotas, alter_user_scram_credentials, create_acls, delete_acls, describe_acls,
    describe_client_quotas, describe_user_scram_credentials, sasl_authenticate, sasl_handshake,
};
use esker_types::random::Rng;

/// None: it is about something else.
pub fn valid(api: Api, name: String, random: &mut Rng) -> Option<Request> {
    let code = random.pick(&[1, 2, 3, 3, 4, 7]);
    Some(match api {
        Api::SaslHandshake => Request::SaslHandshake(sasl_handshake::Request { mechanism: "PLAIN".to_owned() }),
        Api::SaslAuthenticate => {
            Request::SaslAuthenticate(sasl_authenticate::Request { auth_bytes: Bytes::from_static(b"n,,n=a,r=b") })
        }
        Api::DescribeAcls => Request::DescribeAcls(describe_acls::Request {
            resource_type_filter: code,
            resource_name_filter: random.pick(&[None, Some(())]).map(|()| name),
            pattern_type_filter: random.pick(&[1, 2, 3, 4]),
            principal_filter: None,
            host_filter: None,
            operation: 1,
            permission_type: 1,
        }),
        Api::CreateAcls => Request::CreateAcls(create_acls::Request {
            creations: vec![create_acls::Creation {
                resource_type: code,
                resource_name: name,
                resource_pattern_type: random.pick(&[3, 4]),
                principal: "User:ann".to_owned(),
                host: "*".to_owned(),
                operation: random.pick(&[2, 3, 4]),
                permission_type: random.pick(&[2, 3]),
            }],
        }),
        Api::DeleteAcls => Request::DeleteAcls(delete_acls::Request {
            filters: vec![delete_acls::Filter {
                resource_type_filter: code,
                resource_name_filter: Some(name),
                pattern_type_filter: random.pick(&[1, 2, 3, 4]),
                principal_filter: None,
                host_filter: None,
                operation: 1,
                permission_type: 1,
            }],
        }),
        Api::DescribeClientQuotas => {
            let component = describe_client_quotas::Component {
                entity_type: random.pick(&["user", "client-id", "ip"]).to_owned(),
                match_type: random.pick(&[1, 2]),
                _match: None,
            };
            let components = vec![component];
            Request::DescribeClientQuotas(describe_client_quotas::Request { components, strict: random.below(2) == 0 })
        }
        Api::AlterClientQuotas => {
            let entity = alter_client_quotas::Entity { entity_type: "user".to_owned(), entity_name: Some(name) };
            // Nobody is to wait for it.
            let op = alter_client_quotas::Op { key: "producer_byte_rate".to_owned(), value: 1e12, remove: false };
            let entry = alter_client_quotas::RequestEntry { entity: vec![entity], ops: vec![op] };
            Request::AlterClientQuotas(alter_client_quotas::Request { entries: vec![entry], validate_only: true })
        }
        Api::DescribeUserScramCredentials => {
            let users = Some(vec![describe_user_scram_credentials::RequestUser { name }]);
            Request::DescribeUserScramCredentials(describe_user_scram_credentials::Request { users })
        }
        Api::AlterUserScramCredentials => {
            let deletion = alter_user_scram_credentials::Deletion { name: name.clone(), mechanism: 1 };
            let upsertion = alter_user_scram_credentials::Upsertion {
                name,
                mechanism: 2,
                iterations: 4_096,
                salt: Bytes::from_static(b"salt"),
                salted_password: Bytes::from_static(&[7; 64]),
            };
            Request::AlterUserScramCredentials(alter_user_scram_credentials::Request {
                deletions: if random.below(2) == 0 { vec![deletion] } else { Vec::new() },
                upsertions: vec![upsertion],
            })
        }
        _ => return None,
    })
}
