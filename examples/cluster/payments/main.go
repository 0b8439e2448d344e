// Serves one other application by gRPC over mutual TLS, and keeps calling it. docker-compose.yaml has its variables.
package main

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spiffe/go-spiffe/v2/spiffeid"
	"github.com/spiffe/go-spiffe/v2/spiffetls/tlsconfig"
	"github.com/spiffe/go-spiffe/v2/workloadapi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	guestagentv1 "dstack/guestagent/v1"
	"payments/stamp"
)

type stamper struct {
	stamp.UnimplementedStamperServer
	key []byte
}

func (s stamper) Stamp(_ context.Context, request *stamp.StampRequest) (*stamp.StampResponse, error) {
	mac := hmac.New(sha256.New, s.key)
	mac.Write([]byte(request.Text))
	return &stamp.StampResponse{Stamp: mac.Sum(nil)}, nil
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	starting, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	// The source follows the agent's renewals, and each handshake takes its newest certificate.
	source := must(workloadapi.NewX509Source(starting))
	defer source.Close()
	agent := must(grpc.NewClient(os.Getenv("SPIFFE_ENDPOINT_SOCKET"), grpc.WithTransportCredentials(insecure.NewCredentials())))
	defer agent.Close()
	key := must(guestagentv1.NewGuestAgentClient(agent).GetKey(starting, &guestagentv1.GetKeyArgs{Path: "stamp"})).Key

	// Every application of the KMS has a valid certificate, so server and client both compare the name in it.
	own := must(source.GetX509SVID()).ID
	peer := must(spiffeid.FromSegments(own.TrustDomain(), "app", os.Getenv("PEER_APP_ID")))
	onlyPeer := tlsconfig.AdaptMatcher(func(id spiffeid.ID) error {
		if id != peer {
			fmt.Println("refused", id)
			return fmt.Errorf("%s is another application", id)
		}
		return nil
	})

	server := grpc.NewServer(
		grpc.Creds(credentials.NewTLS(tlsconfig.MTLSServerConfig(source, source, onlyPeer))),
		// Only a handshake checks a certificate, so no connection may last for ever.
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: 5 * time.Second, MaxConnectionAgeGrace: time.Minute}),
	)
	stamp.RegisterStamperServer(server, stamper{key: key})
	listener := must(net.Listen("tcp", os.Getenv("LISTEN_ADDRESS")))
	context.AfterFunc(ctx, server.GracefulStop)
	fmt.Println("serves as", own)

	asClient := credentials.NewTLS(tlsconfig.MTLSClientConfig(source, source, onlyPeer))
	channel := must(grpc.NewClient(os.Getenv("PEER_ADDRESS"), grpc.WithTransportCredentials(asClient)))
	defer channel.Close()
	go func() {
		for range time.Tick(250 * time.Millisecond) {
			call(ctx, stamp.NewStamperClient(channel))
		}
	}()
	if err := server.Serve(listener); err != nil {
		log.Fatal(err)
	}
}

func call(ctx context.Context, client stamp.StamperClient) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if response, err := client.Stamp(ctx, &stamp.StampRequest{Text: "payment 1"}); err != nil {
		fmt.Println("failed:", err)
	} else {
		fmt.Printf("got the stamp %x\n", response.Stamp)
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
