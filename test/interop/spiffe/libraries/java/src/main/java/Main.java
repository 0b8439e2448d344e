import io.grpc.Context;
import io.spiffe.exception.JwtSvidException;
import io.spiffe.internal.CertificateUtils;
import io.spiffe.spiffeid.SpiffeId;
import io.spiffe.svid.jwtsvid.JwtSvid;
import io.spiffe.svid.x509svid.X509SvidValidator;
import io.spiffe.workloadapi.DefaultJwtSource;
import io.spiffe.workloadapi.DefaultWorkloadApiClient;
import io.spiffe.workloadapi.DefaultX509Source;
import io.spiffe.workloadapi.JwtSource;
import io.spiffe.workloadapi.WorkloadApiClient;
import io.spiffe.workloadapi.X509Source;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;

/** Fetches and validates both kinds of SVID with java-spiffe. libraries.ts describes arguments and output. */
public record Main(WorkloadApiClient client, X509Source certificates, JwtSource tokens) {
  public static void main(String[] args) throws Exception {
    try (var client = DefaultWorkloadApiClient.newClient();
        var certificates = DefaultX509Source.newSource();
        var tokens = DefaultJwtSource.newSource()) {
      var main = new Main(client, certificates, tokens);
      main.verify("own-x509", certificates.getX509Svid().getChain());
      main.verify("peer-x509", CertificateUtils.generateCertificates(Files.readAllBytes(Path.of(args[0]))));
      main.verify("foreign-x509", CertificateUtils.generateCertificates(Files.readAllBytes(Path.of(args[1]))));
      var own = tokens.fetchJwtSvid("orders").getToken();
      main.validate("own-jwt", own, "orders");
      main.validate("wrong-audience", own, "billing");
      main.outliveHeaderTable();
      main.validate("peer-jwt", Files.readString(Path.of(args[2])), "sts.amazonaws.com");
    }
  }

  void verify(String name, List<X509Certificate> chain) throws Exception {
    show(name, () -> {
      X509SvidValidator.verifyChain(chain, certificates);
      return CertificateUtils.getSpiffeId(chain.getFirst());
    });
  }

  void validate(String name, String token, String audience) throws Exception {
    show(name + "-local", () -> JwtSvid.parseAndValidate(token, tokens, Set.of(audience)).getSpiffeId());
    show(name + "-agent", () -> client.validateJwtSvid(token, audience).getSpiffeId());
  }

  /** Each deadline takes 52 of the 4096 bytes of the HPACK table, so grpc-java has to send the socket's path again. */
  void outliveHeaderTable() throws Exception {
    var timer = Executors.newSingleThreadScheduledExecutor();
    try {
      for (int i = 0; i < 100; i++) {
        try (var deadline = Context.current().withDeadlineAfter(60, TimeUnit.SECONDS, timer)) {
          deadline.call(() -> client.fetchJwtSvid("orders"));
        }
      }
    } finally {
      timer.shutdownNow();
    }
  }

  static void show(String name, Callable<SpiffeId> validate) throws Exception {
    try {
      System.out.println(name + " " + validate.call());
    } catch (JwtSvidException | CertificateException error) {
      System.out.println(name + " refused: " + error.getMessage() + ": " + error.getCause());
    }
  }
}
