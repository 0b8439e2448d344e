// Mutual TLS with the generated client of the guest agent, and the standard library.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"sync/atomic"
	"time"

	guestagentv1 "dstack/guestagent/v1"
)

type svid struct {
	id          *url.URL
	end         time.Time
	certificate tls.Certificate
	cas         *x509.CertPool
}

// identity has the newest certificate and CAs, which each handshake takes.
type identity struct {
	agent  guestagentv1.GuestAgentClient
	newest atomic.Pointer[svid]
}

func (i *identity) fetch(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	response, err := i.agent.GetSvid(ctx, &guestagentv1.GetSvidRequest{})
	if err != nil {
		return err
	}
	next := &svid{end: time.Unix(int64(response.ExpiresAt), 0), cas: x509.NewCertPool()}
	if next.id, err = url.Parse(response.SpiffeId); err != nil {
		return err
	}
	if next.certificate, err = tls.X509KeyPair([]byte(response.Certificate), []byte(response.Key)); err != nil {
		return err
	}
	if !next.cas.AppendCertsFromPEM([]byte(response.Bundle)) {
		return errors.New("the bundle has no CA")
	}
	i.newest.Store(next)
	return nil
}

// follow asks every 30 seconds, and more often near the certificate's end. While the agent is away, the last one serves.
func (i *identity) follow(ctx context.Context) {
	for ctx.Err() == nil {
		time.Sleep(min(30*time.Second, max(time.Second, time.Until(i.newest.Load().end)/10)))
		if err := i.fetch(ctx); err != nil {
			fmt.Println("no new certificate:", err)
		}
	}
}

// config admits one application as the other side, whose role is that of a TLS client or of a TLS server.
func (i *identity) config(appID string, role x509.ExtKeyUsage) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS13,
		SessionTicketsDisabled: true,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			return &i.newest.Load().certificate, nil
		},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return &i.newest.Load().certificate, nil
		},
		// Go's own checks take fixed CAs and a host name. VerifyConnection replaces them, so never leave it out.
		InsecureSkipVerify: true,
		ClientAuth:         tls.RequireAnyClientCert,
		VerifyConnection: func(state tls.ConnectionState) error {
			return i.newest.Load().verify(state.PeerCertificates[0], appID, role)
		},
	}
}

func (s *svid) verify(peer *x509.Certificate, appID string, role x509.ExtKeyUsage) error {
	if _, err := peer.Verify(x509.VerifyOptions{Roots: s.cas, KeyUsages: []x509.ExtKeyUsage{role}}); err != nil {
		return err
	}
	if len(peer.URIs) != 1 {
		return errors.New("the certificate is no SVID")
	}
	// Every application of the KMS has a valid certificate, so only this comparison keeps the others out.
	if id := peer.URIs[0].String(); id != "spiffe://"+s.id.Host+"/app/"+appID {
		fmt.Println("refused", id)
		return fmt.Errorf("%s is another application", id)
	}
	return nil
}
