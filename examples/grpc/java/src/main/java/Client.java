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
import io.grpc.util.AdvancedTlsX509TrustManager;
import io.grpc.util.CertificateUtils;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;

/** Gets a key from the agent, then from the KMS. Arguments: the agent's socket, host:port of the KMS. */
void main(String[] args) throws Exception {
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
      .trustManager(onlyTheKms(identity.getKmsServerCa()))
      .keyManager(stream(String.join("", chain)), stream(identity.getKey()))
      .build();

  var remote = Grpc.newChannelBuilder(args[1], credentials).build();
  var kms = KMSGrpc.newBlockingStub(remote).withDeadlineAfter(60, SECONDS);
  var fromKms = kms.getKey(GetKeyRequest.newBuilder().setName("my-api-key").build()).getKey();

  System.out.printf("%d bytes, the same from the KMS: %b%n", fromAgent.size(), fromAgent.equals(fromKms));
  local.shutdownNow();
  remote.shutdownNow();
}

/** Java ignores the path length of a trust anchor, so this requires that the CA itself has signed the server's certificate. */
TrustManager onlyTheKms(String serverCa) throws Exception {
  var anchors = CertificateUtils.getX509Certificates(stream(serverCa));
  var manager = AdvancedTlsX509TrustManager.newBuilder()
      .setSslSocketAndEnginePeerVerifier(new AdvancedTlsX509TrustManager.SslSocketAndEnginePeerVerifier() {
        public void verifyPeerCertificate(X509Certificate[] chain, String type, SSLEngine engine) throws CertificateException {
          if (!chain[0].getIssuerX500Principal().equals(anchors[0].getSubjectX500Principal()))
            throw new CertificateException("the server is an application, and not the KMS");
        }

        public void verifyPeerCertificate(X509Certificate[] chain, String type, Socket socket) throws CertificateException {
          verifyPeerCertificate(chain, type, (SSLEngine) null);
        }
      })
      .build();
  manager.updateTrustCredentials(anchors);
  return manager;
}

InputStream stream(String pem) {
  return new ByteArrayInputStream(pem.getBytes(US_ASCII));
}
