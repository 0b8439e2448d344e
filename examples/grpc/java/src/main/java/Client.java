import static java.nio.charset.StandardCharsets.US_ASCII;
import static java.util.concurrent.TimeUnit.SECONDS;

import dstack.guestagent.v1.GuestAgentGrpc;
import dstack.guestagent.v1.GuestAgentOuterClass.GetKeyArgs;
import dstack.guestagent.v1.GuestAgentOuterClass.GetTlsKeyArgs;
import dstack.kms.v1.KMSGrpc;
import dstack.kms.v1.Kms.GetKeyRequest;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.TlsChannelCredentials;

/** Gets a key from the agent, then from the KMS. Arguments: the agent's socket, host:port of the KMS. */
void main(String[] args) throws IOException {
  // By default grpc-java sends the socket's path as the authority, which HTTP/2 forbids.
  var local = Grpc.newChannelBuilder("unix://" + args[0], InsecureChannelCredentials.create())
      .overrideAuthority("localhost")
      .build();
  var agent = GuestAgentGrpc.newBlockingStub(local).withDeadlineAfter(60, SECONDS);
  var fromAgent = agent.getKey(GetKeyArgs.newBuilder().setPath("my-api-key").build()).getKey();

  // This key can fetch every key of the application: keep it in memory.
  var wanted = GetTlsKeyArgs.newBuilder().setSubject("client").setUsageRaTls(true).setUsageClientAuth(true);
  var identity = agent.getTlsKey(wanted.build());
  var chain = identity.getCertificateChainList();
  var credentials = TlsChannelCredentials.newBuilder()
      .trustManager(stream(chain.getLast()))
      .keyManager(stream(String.join("", chain)), stream(identity.getKey()))
      .build();

  var remote = Grpc.newChannelBuilder(args[1], credentials).build();
  var kms = KMSGrpc.newBlockingStub(remote).withDeadlineAfter(60, SECONDS);
  var fromKms = kms.getKey(GetKeyRequest.newBuilder().setName("my-api-key").build()).getKey();

  System.out.printf("%d bytes, the same from the KMS: %b%n", fromAgent.size(), fromAgent.equals(fromKms));
  local.shutdownNow();
  remote.shutdownNow();
}

InputStream stream(String pem) {
  return new ByteArrayInputStream(pem.getBytes(US_ASCII));
}
