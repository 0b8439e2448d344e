// Calls KMS/GetKey with grpc-go until its input ends, and prints each outcome as a line. Only grpc-go retries.
//
//	grpc-load <service config> <folder with client.pem and root.pem> <server name> <address>...
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	_ "google.golang.org/grpc/health" // Enables healthCheckConfig.
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

// Each has its own connections, so that every replica behind a balancer gets some.
const channels = 6

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func dial(serviceConfig, folder, name string, addresses []string) *grpc.ClientConn {
	client := filepath.Join(folder, "client.pem")
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(filepath.Join(folder, "root.pem"))))
	config := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(client, client))}}
	var state resolver.State
	for _, address := range addresses {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address})
	}
	fixed := manual.NewBuilderWithScheme("fixed")
	fixed.InitialState(state)
	return must(grpc.NewClient("fixed:///"+name, grpc.WithResolvers(fixed), grpc.WithNoProxy(),
		grpc.WithTransportCredentials(credentials.NewTLS(config)),
		grpc.WithDefaultServiceConfig(string(must(os.ReadFile(serviceConfig))))))
}

func getKey(channel *grpc.ClientConn) {
	// Name and key are field 1 of their messages, so the wrapper types stand in for generated code.
	var key wrapperspb.BytesValue
	var server peer.Peer
	err := channel.Invoke(context.Background(), "/dstack.kms.v1.KMS/GetKey", wrapperspb.String("load"), &key, grpc.Peer(&server))
	if err != nil {
		fmt.Printf("failed %q\n", err)
		return
	}
	fmt.Printf("ok %x %s\n", key.Value, server.Addr)
}

func main() {
	var stopping atomic.Bool
	var running sync.WaitGroup
	for range channels {
		channel := dial(os.Args[1], os.Args[2], os.Args[3], os.Args[4:])
		running.Go(func() {
			for !stopping.Load() {
				getKey(channel)
				time.Sleep(50 * time.Millisecond)
			}
		})
	}
	must(io.Copy(io.Discard, os.Stdin))
	stopping.Store(true)
	running.Wait()
}
