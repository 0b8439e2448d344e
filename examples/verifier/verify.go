// Asks a Verifier service for a verdict on an application. The exit status is 0 only if it is accepted.
package main

import (
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"time"
)

const maxBytes = 2 << 20

type verdict struct {
	Accepted  bool     `json:"accepted"`
	Undecided bool     `json:"undecided"`
	Code      string   `json:"code"`
	Summary   string   `json:"summary"`
	NextSteps []string `json:"next_steps"`
	TLSKey    struct {
		Pin string `json:"pin"`
	} `json:"tls_key"`
}

// newClient follows no redirect and uses no proxy, which could forge a verdict.
func newClient(timeout time.Duration, config *tls.Config) *http.Client {
	return &http.Client{
		Timeout:       timeout,
		Transport:     &http.Transport{TLSClientConfig: config, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}

type badStatus struct {
	host   string
	status int
	body   []byte
}

func (e badStatus) Error() string {
	return fmt.Sprintf("%s responds with status %d: %.300q", e.host, e.status, e.body)
}

func bodyOf(response *http.Response) ([]byte, error) {
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxBytes))
	if err == nil && response.StatusCode != http.StatusOK {
		err = badStatus{response.Request.URL.Host, response.StatusCode, body}
	}
	return body, err
}

// getEvidence also returns the server's certificate on the connection that gave the evidence.
func getEvidence(application, query string) (evidence, certificate []byte, err error) {
	if !strings.HasPrefix(application, "https://") {
		return nil, nil, errors.New("the application's URL must begin with https://")
	}
	// The verdict judges this certificate, in place of a CA. Use this client for nothing else.
	client := newClient(40*time.Second, &tls.Config{InsecureSkipVerify: true})
	response, err := client.Get(strings.TrimRight(application, "/") + "/attestation?" + query)
	if err != nil {
		return nil, nil, err
	}
	evidence, err = bodyOf(response)
	return evidence, response.TLS.PeerCertificates[0].Raw, err
}

// verify returns the verdict, which may be a refusal. An error means that there is no verdict.
func verify(verifier, application string, expectFile []byte, accept []string) (*verdict, error) {
	// The service judges the file, and says what is wrong with it.
	if bytes.Contains(expectFile, []byte(`"gpus"`)) {
		return verifyOnce(verifier, application, "dstack/1", "&gpus=true", expectFile, accept)
	}
	// This mark asks for the statement of a site, which names its TLS keys.
	result, err := verifyOnce(verifier, application, "dstack/1+site/1:", "", expectFile, accept)
	var bad badStatus
	isRejected := errors.As(err, &bad) && (bad.status == 400 || bad.status == 422 || bad.status == 500)
	if isRejected || (err == nil && result.Code == "REPORT_DATA_MISMATCH") {
		// Some applications need a challenge of 32 bytes.
		return verifyOnce(verifier, application, "dstack/1", "", expectFile, accept)
	}
	return result, err
}

func verifyOnce(verifier, application, mark, gpus string, expectFile []byte, accept []string) (*verdict, error) {
	random := make([]byte, 24)
	if _, err := rand.Read(random); err != nil {
		return nil, err
	}
	challenge := hex.EncodeToString(append([]byte(mark), random...))
	evidence, certificate, err := getEvidence(application, "challenge="+challenge+gpus)
	if err != nil {
		return nil, err
	}
	request, err := json.Marshal(map[string]any{
		"evidence_text":      string(evidence),
		"challenge":          challenge,
		"expect_file":        string(expectFile),
		"server_certificate": hex.EncodeToString(certificate),
		"accept":             append([]string{}, accept...), // A nil slice would be sent as null.
	})
	if err != nil {
		return nil, err
	}
	url := strings.TrimRight(verifier, "/") + "/prpc/Verify?json"
	response, err := newClient(400*time.Second, nil).Post(url, "application/json", bytes.NewReader(request))
	if err != nil {
		return nil, err
	}
	body, err := bodyOf(response)
	if err != nil {
		return nil, err
	}
	var result verdict
	if json.Unmarshal(body, &result) != nil || result.Summary == "" {
		return nil, fmt.Errorf("%s is no Verifier service", verifier)
	}
	return &result, nil
}

func main() {
	log.SetFlags(0)
	if len(os.Args) < 3 {
		log.Fatal("usage: verify <https URL of the application> <expect.json> [<finding to accept> ...]")
	}
	verifier := os.Getenv("DSTACK_VERIFIER_URL")
	if verifier == "" {
		verifier = "http://127.0.0.1:8080"
	}
	expectFile, err := os.ReadFile(os.Args[2])
	if err != nil {
		log.Fatal("no verdict: ", err)
	}
	result, err := verify(verifier, os.Args[1], expectFile, os.Args[3:])
	if err != nil {
		log.Fatal("no verdict: ", err)
	}
	fmt.Println(result.Summary)
	if !result.Accepted {
		for _, step := range result.NextSteps {
			log.Print(step)
		}
		os.Exit(1)
	}
	if result.TLSKey.Pin != "" {
		fmt.Println("TLS key", result.TLSKey.Pin)
	}
}
