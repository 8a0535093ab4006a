// Finds the leading coordinator, and prints the phase of a remap. README.md says how to run it.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"time"

	baton "example.com/app/baton/v1"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
)

// security returns TLS with the files in the directory BATON_KEYS, or no TLS if that is not set.
func security() grpc.DialOption {
	keys := os.Getenv("BATON_KEYS")
	if keys == "" {
		return grpc.WithInsecure()
	}
	own, err := tls.LoadX509KeyPair(filepath.Join(keys, "cert.pem"), filepath.Join(keys, "key.pem"))
	if err != nil {
		log.Fatal(err)
	}
	ca, err := os.ReadFile(filepath.Join(keys, "ca.pem"))
	if err != nil {
		log.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	config := &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{own}}
	return grpc.WithTransportCredentials(credentials.NewTLS(config))
}

// leaderOf returns the leader that a refusal names, or "".
func leaderOf(err error) string {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info.Metadata["leader"]
		}
	}
	return ""
}

func getRemap(endpoint, id string) (*baton.Remap, error) {
	// By default, gRPC connects through a proxy that the environment names, such as https_proxy.
	connection, err := grpc.Dial(endpoint, security(), grpc.WithNoProxy())
	if err != nil {
		return nil, err
	}
	defer connection.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	return baton.NewRemapServiceClient(connection).GetRemap(ctx, &baton.GetRemapRequest{Id: id})
}

func main() {
	if os.Getenv("BATON_ENDPOINT") == "" || len(os.Args) != 2 {
		log.Fatal("set BATON_ENDPOINT, and name the id of a remap")
	}
	endpoints := strings.Split(os.Getenv("BATON_ENDPOINT"), ",")
	giveUpAt := time.Now().Add(45 * time.Second)
	for tried, leader := 0, ""; ; {
		endpoint := leader
		if leader == "" {
			endpoint = endpoints[tried%len(endpoints)]
			tried++
		}
		remap, err := getRemap(endpoint, os.Args[1])
		if err == nil {
			fmt.Println(remap.Phase)
			return
		}
		// Repeat only calls that change nothing, or that have an idempotency_key.
		tryNext := status.Code(err) == codes.Unavailable || status.Code(err) == codes.DeadlineExceeded
		if !tryNext || time.Now().After(giveUpAt) {
			log.Fatal(err)
		}
		leader = leaderOf(err)
		if leader == "" && tried%len(endpoints) == 0 {
			time.Sleep(250 * time.Millisecond)
		}
	}
}
