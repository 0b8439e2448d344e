// A service that knows go-spiffe and nothing of dstack. It prints its port, and greets the one client that its argument
// names. For each line "<port> <SPIFFE ID>" of its input it calls that server, and prints the outcome.
package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"log"
	"net"
	"os"

	"github.com/spiffe/go-spiffe/v2/spiffeid"
	"github.com/spiffe/go-spiffe/v2/spiffetls/tlsconfig"
	"github.com/spiffe/go-spiffe/v2/workloadapi"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func only(id string) tlsconfig.Authorizer {
	return tlsconfig.AuthorizeID(must(spiffeid.FromString(id)))
}

func serve(listener net.Listener) {
	for {
		connection := must(listener.Accept()).(*tls.Conn)
		if connection.Handshake() == nil {
			fmt.Fprintln(connection, "hello", connection.ConnectionState().PeerCertificates[0].URIs[0])
		}
		connection.Close()
	}
}

func call(port string, config *tls.Config) (string, error) {
	connection, err := tls.Dial("tcp", "127.0.0.1:"+port, config)
	if err != nil {
		return "", err
	}
	defer connection.Close()
	return bufio.NewReader(connection).ReadString('\n')
}

func main() {
	ctx := context.Background()
	// Unlike a source, these two fail at once when the agent refuses.
	svid := must(workloadapi.FetchX509SVID(ctx))
	must(must(workloadapi.FetchX509Bundles(ctx)).GetX509BundleForTrustDomain(svid.ID.TrustDomain()))

	source := must(workloadapi.NewX509Source(ctx))
	listener := must(tls.Listen("tcp", "127.0.0.1:0", tlsconfig.MTLSServerConfig(source, source, only(os.Args[1]))))
	fmt.Println(listener.Addr().(*net.TCPAddr).Port)
	go serve(listener)
	for {
		var port, id string
		if _, err := fmt.Scanln(&port, &id); err != nil {
			return
		}
		if answer, err := call(port, tlsconfig.MTLSClientConfig(source, source, only(id))); err != nil {
			fmt.Println("failed:", err)
		} else {
			fmt.Print(answer)
		}
	}
}
