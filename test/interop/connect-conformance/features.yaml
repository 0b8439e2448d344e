# What our listeners offer. No method of ours is declared free of side effects, so none is served over Connect GET.
features:
  versions: [HTTP_VERSION_1, HTTP_VERSION_2]
  protocols: [PROTOCOL_CONNECT, PROTOCOL_GRPC, PROTOCOL_GRPC_WEB]
  codecs: [CODEC_PROTO, CODEC_JSON]
  compressions: [COMPRESSION_IDENTITY, COMPRESSION_GZIP, COMPRESSION_BR]
  streamTypes: [STREAM_TYPE_UNARY]
  supportsTlsClientCerts: true
  supportsConnectGet: false
