package main

import (
	"net"
	"syscall"
	"testing"
)

// Otherwise the streams of a client whose machine is gone count against its limits for a quarter of an hour.
func TestAnAcceptedConnectionEndsWhenItsMachineIsSilent(t *testing.T) {
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	client, err := net.Dial("tcp", socket.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	accepted, err := limitConnections(socket, 8).Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer accepted.Close()
	file, err := accepted.(*countedConnection).Conn.(*net.TCPConn).File()
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if limit, err := syscall.GetsockoptInt(int(file.Fd()), syscall.IPPROTO_TCP, tcpUserTimeout); limit != 20_000 {
		t.Errorf("the system gives up unconfirmed data after %d ms (%v)", limit, err)
	}
}
