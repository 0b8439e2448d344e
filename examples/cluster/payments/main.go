// Serves one application by gRPC over mutual TLS, and keeps calling another. docker-compose.yaml has its variables.
package main

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"log"
	"net"
	"os"
	"os/signal"
	"syscall"
	"time"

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

	// After a reboot, this container may start before the agent's, so calls wait for the socket.
	socket := cmp.Or(os.Getenv("DSTACK_SIMULATOR_ENDPOINT"), "/run/dstack/dstack.sock")
	toAgent := must(grpc.NewClient("unix:"+socket,
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithDefaultCallOptions(grpc.WaitForReady(true))))
	defer toAgent.Close()
	agent := guestagentv1.NewGuestAgentClient(toAgent)
	key := must(agent.GetKey(starting, &guestagentv1.GetKeyArgs{Path: "stamp"})).Key
	own := &identity{agent: agent}
	if err := own.fetch(starting); err != nil {
		log.Fatal(err)
	}
	go own.follow(ctx)

	server := grpc.NewServer(
		grpc.Creds(credentials.NewTLS(own.config(os.Getenv("CALLER_APP_ID"), x509.ExtKeyUsageClientAuth))),
		// Only a handshake checks a certificate, so no connection may last for ever.
		grpc.KeepaliveParams(keepalive.ServerParameters{MaxConnectionAge: 5 * time.Second, MaxConnectionAgeGrace: time.Minute}),
	)
	stamp.RegisterStamperServer(server, stamper{key: key})
	listener := must(net.Listen("tcp", os.Getenv("LISTEN_ADDRESS")))
	context.AfterFunc(ctx, server.GracefulStop)
	fmt.Println("serves as", own.newest.Load().id)

	asClient := credentials.NewTLS(own.config(os.Getenv("PEER_APP_ID"), x509.ExtKeyUsageServerAuth))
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
