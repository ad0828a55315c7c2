// The guide's teller with stock grpc-go. It deposits cents, and prints each balance, until the file "closed" exists.
//
// Usage: teller ADDRESS,... [CERTIFICATE_DIRECTORY]
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/prototext"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
	"google.golang.org/protobuf/types/dynamicpb"
)

var temporary = []codes.Code{codes.Unavailable, codes.DeadlineExceeded, codes.Canceled, codes.ResourceExhausted}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func security() credentials.TransportCredentials {
	if len(os.Args) < 3 {
		return insecure.NewCredentials()
	}
	directory := os.Args[2]
	authority := x509.NewCertPool()
	authority.AppendCertsFromPEM(must(os.ReadFile(directory + "/ca.crt")))
	own := must(tls.LoadX509KeyPair(directory+"/tls.crt", directory+"/tls.key"))
	return credentials.NewTLS(&tls.Config{RootCAs: authority, Certificates: []tls.Certificate{own}})
}

func connect(addresses []string) (*grpc.ClientConn, error) {
	var state resolver.State
	for _, address := range addresses {
		state.Addresses = append(state.Addresses, resolver.Address{Addr: address})
	}
	nodes := manual.NewBuilderWithScheme("bank")
	nodes.InitialState(state)
	return grpc.NewClient("bank:///nodes.matchengine",
		grpc.WithResolvers(nodes),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: 5 * time.Second}),
		grpc.WithTransportCredentials(security()))
}

// Reading the messages from protoc's descriptors saves building its Go plugins.
func readMessages() protoreflect.MessageDescriptors {
	var files descriptorpb.FileDescriptorSet
	check(proto.Unmarshal(must(os.ReadFile("bank.binpb")), &files))
	return must(protodesc.NewFile(files.File[0], nil)).Messages()
}

func deposit(bank *grpc.ClientConn, payment, balance proto.Message) error {
	giveUp := time.Now().Add(50 * time.Second)
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		err := bank.Invoke(ctx, "/bank.Bank/Deposit", payment, balance, grpc.WaitForReady(true))
		cancel()
		if !slices.Contains(temporary, status.Code(err)) || time.Now().After(giveUp) {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func isOpen() bool {
	_, err := os.Stat("closed")
	return err != nil
}

func main() {
	bank := must(connect(strings.Split(os.Args[1], ",")))
	messages := readMessages()
	payment := dynamicpb.NewMessage(messages.ByName("Payment"))
	balance := dynamicpb.NewMessage(messages.ByName("Balance"))
	for number := 0; isOpen(); number++ {
		check(prototext.Unmarshal(fmt.Appendf(nil, `request_id: "go-%d" account: "alice" cents: 1`, number), payment))
		check(deposit(bank, payment, balance))
		fmt.Println(balance.Get(balance.Descriptor().Fields().ByName("cents")).Int())
		time.Sleep(50 * time.Millisecond)
	}
}
