// Package multiresolver lets gRPC dial targets of the form multi:///host:port,host:port.
//
// It is this project's own code.  It takes the place of the module of the same path, which raftadmin imports, and which
// the module proxy with which this project is built does not serve.
package multiresolver

import (
	"strings"

	"google.golang.org/grpc/resolver"
)

func init() {
	resolver.Register(fixedList{})
}

// fixedList is a resolver and its builder.  The target has all addresses, so there is nothing to look up again.
type fixedList struct{}

func (fixedList) Scheme() string                        { return "multi" }
func (fixedList) ResolveNow(resolver.ResolveNowOptions) {}
func (fixedList) Close()                                {}

func (f fixedList) Build(target resolver.Target, to resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	var nodes resolver.State
	for _, address := range strings.Split(target.Endpoint(), ",") {
		nodes.Addresses = append(nodes.Addresses, resolver.Address{Addr: address})
	}
	return f, to.UpdateState(nodes)
}
