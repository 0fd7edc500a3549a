//! Fuzz targets for the requests of the HTTP API and the management API, and for searches.

/// Decodes a request: its method, its target and its body, separated by spaces.
pub fn http_request(input: &[u8]) {
    decodes(input);
}

/// Returns a request for each way to pass fields.
pub fn request_seeds() -> Vec<Vec<u8>> {
    let seeds = [
        "GET /v1/topics/a%2Db/records?partitions=1,2&from=-10&limit=5&contains=a+b",
        "GET /api/queues/%2F/?page=2&page_size=5&name=a+b&columns=name,message_stats.ack",
        r#"POST /api/exchanges/v/x/publish {"payload":"/w==","payload_encoding":"base64","properties":{"priority":1,"type":"t","headers":{"a":[{"b":1.5}]}}}"#,
        "POST /api/definitions --b\r\nContent-Disposition: form-data; name=\"file\"\r\n\r\n\r\n--b--",
        "DELETE /v1/nodes/3?force=true",
        "POST /v1/topics/t/record?key=k&partition=0 bytes",
        r#"POST /v1/topics {"name":"t","partitions":3,"configs":{"retention.ms":"-1"}}"#,
        r#"POST /v1/topics/t/records {"records":[{"key":"\u00e4","value_base64":"/w==","headers":[{"key":"h"}]}]}"#,
        r#"PUT /v1/policies/p {"queues":"*","max_bytes":"9007199254740993","overflow":"QUEUE_OVERFLOW_REJECT_NEW"}"#,
    ];
    seeds.into_iter().inspect(|seed| assert!(decodes(seed.as_bytes()), "{seed}")).map(Vec::from).collect()
}

fn decodes(input: &[u8]) -> bool {
    let mut parts = input.splitn(3, |byte| *byte == b' ');
    let [method, target, body] = [(); 3].map(|()| parts.next().unwrap_or_default());
    if target.starts_with(b"/api/") {
        let [method, target] = [method, target].map(String::from_utf8_lossy);
        return highwater_management_api::is_well_formed(&method, &target, body);
    }
    highwater_http_api::is_well_formed(method, target, body)
}

/// Searches a value for a field: the condition, and after a line break the value.
pub fn field_search(input: &[u8]) {
    finds(input);
}

/// Returns a condition of each form, with a value that has it.
pub fn field_seeds() -> Vec<Vec<u8>> {
    let value = r#"{"items": [{"id": 10.0}], "a.b": {"name": "M\u00fcller"}}"#;
    let conditions = ["$.items[*].id = 1e1", r#"["a.b"].name='Müller'"#, r#"items.0=={"id":10.0}"#];
    let seeds = conditions.map(|condition| format!("{condition}\n{value}"));
    seeds.into_iter().inspect(|seed| assert!(finds(seed.as_bytes()), "{seed}")).map(Vec::from).collect()
}

fn finds(input: &[u8]) -> bool {
    let mut parts = input.splitn(2, |byte| *byte == b'\n');
    let [condition, value] = [(); 2].map(|()| parts.next().unwrap_or_default());
    highwater_http_api::finds_field(&String::from_utf8_lossy(condition), value)
}
