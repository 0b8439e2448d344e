// Fetches and validates both kinds of SVID with go-spiffe. ../../libraries.ts describes arguments and output.
package main

import (
	"context"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"log"
	"os"

	"github.com/spiffe/go-spiffe/v2/svid/jwtsvid"
	"github.com/spiffe/go-spiffe/v2/svid/x509svid"
	"github.com/spiffe/go-spiffe/v2/workloadapi"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	ctx := context.Background()
	certificates := must(workloadapi.NewX509Source(ctx))
	tokens := must(workloadapi.NewJWTSource(ctx))

	chain := func(name string, chain []*x509.Certificate) {
		if id, _, err := x509svid.Verify(chain, certificates); err != nil {
			fmt.Println(name, "refused:", err)
		} else {
			fmt.Println(name, id)
		}
	}
	chain("own-x509", must(certificates.GetX509SVID()).Certificates)
	for i, name := range []string{"peer-x509", "foreign-x509"} {
		block, _ := pem.Decode(must(os.ReadFile(os.Args[1+i])))
		chain(name, must(x509.ParseCertificates(block.Bytes)))
	}

	token := func(name, token, audience string) {
		local, localErr := jwtsvid.ParseAndValidate(token, tokens, []string{audience})
		show(name+"-local", local, localErr)
		remote, remoteErr := workloadapi.ValidateJWTSVID(ctx, token, audience)
		show(name+"-agent", remote, remoteErr)
	}
	own := must(tokens.FetchJWTSVID(ctx, jwtsvid.Params{Audience: "orders"})).Marshal()
	token("own-jwt", own, "orders")
	token("wrong-audience", own, "billing")
	token("peer-jwt", string(must(os.ReadFile(os.Args[3]))), "sts.amazonaws.com")
}

func show(name string, svid *jwtsvid.SVID, err error) {
	if err != nil {
		fmt.Println(name, "refused:", err)
	} else {
		fmt.Println(name, svid.ID)
	}
}
