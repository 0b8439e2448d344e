// Gets a key from the agent, then from the KMS. Arguments: the agent's socket, host:port of the KMS.
package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	guestagentv1 "dstack/guestagent/v1"
	kmsv1 "dstack/kms/v1"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: client <agent socket> <KMS host:port>")
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	local := must(grpc.NewClient("unix:"+os.Args[1], grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer local.Close()
	agent := guestagentv1.NewGuestAgentClient(local)
	fromAgent := must(agent.GetKey(ctx, &guestagentv1.GetKeyArgs{Path: "my-api-key"})).Key

	// This key can fetch every key of the application: keep it in memory.
	wanted := &guestagentv1.GetTlsKeyArgs{Subject: "client", UsageRaTls: true, UsageClientAuth: true}
	identity := must(agent.GetTlsKey(ctx, wanted))
	chain := identity.CertificateChain
	// Only the KMS verifies under this CA. The root of the chain also certifies applications.
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(identity.KmsServerCa))
	certificate := must(tls.X509KeyPair([]byte(strings.Join(chain, "")), []byte(identity.Key)))
	config := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}}

	remote := must(grpc.NewClient(os.Args[2], grpc.WithTransportCredentials(credentials.NewTLS(config))))
	defer remote.Close()
	fromKMS := must(kmsv1.NewKMSClient(remote).GetKey(ctx, &kmsv1.GetKeyRequest{Name: "my-api-key"})).Key

	fmt.Printf("%d bytes, the same from the KMS: %t\n", len(fromAgent), bytes.Equal(fromAgent, fromKMS))
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
