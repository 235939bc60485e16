//! Generates the gRPC clients and servers, without `protoc`.

use tonic_build::manual::{Builder, Method, MethodBuilder, Service};

fn main() {
    let deliver = Method::builder().name("deliver").route_name("Deliver");
    let deliver = deliver.input_type("Vec<u8>").output_type("super::Empty");
    generate("Peer", deliver.client_streaming());
    let add = Method::builder().name("add").route_name("Add");
    generate("Counter", add.input_type("u64").output_type("u64"));
}

fn generate(name: &str, method: MethodBuilder) {
    let method = method.codec_path("tonic_prost::ProstCodec").build();
    let service = Service::builder().package("example").name(name);
    Builder::new().compile(&[service.method(method).build()]);
}
