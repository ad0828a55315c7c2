// Command writers loads a leader with single durable writes: puts for etcd, or orders over binary order entry.
//
//	writers --protocol etcd --address 127.0.0.1:2379 --clients 64
//
// Each client has a connection of its own, and one write in flight.  The rate and the median latency are printed as JSON.
// It is built with the packages of engines/hashicorp.
package main

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

// A writer returns when its write with this number, from 1, is durable.
type writer func(number uint64) error

var (
	little    = binary.LittleEndian
	protocols = map[string]func(address string, client int) (writer, error){"etcd": etcd, "order-entry": orderEntry}
)

func main() {
	protocol := flag.String("protocol", "etcd", "etcd or order-entry")
	address := flag.String("address", "127.0.0.1:2379", "the leader")
	clients := flag.Int("clients", 1, "connections")
	warmUp := flag.Duration("warm-up", 400*time.Millisecond, "the time before the measurement")
	duration := flag.Duration("duration", 2*time.Second, "the time of the measurement")
	flag.Parse()
	connect := protocols[*protocol]
	if connect == nil || *clients < 1 {
		log.Fatal("writers: --protocol must be etcd or order-entry, and --clients at least 1")
	}
	time.AfterFunc(*warmUp+*duration+time.Minute, func() { log.Fatal("writers: the leader does not answer") })
	writers := make([]writer, *clients)
	together(*clients, func(client int) (err error) {
		if writers[client], err = connect(*address, client); err != nil {
			return err
		}
		return writers[client](1)
	})
	begin, latencies := time.Now().Add(*warmUp), make([][]float64, *clients)
	together(*clients, func(client int) (err error) {
		latencies[client], err = closedLoop(writers[client], begin, begin.Add(*duration))
		return err
	})
	took, all := time.Since(begin), slices.Concat(latencies...)
	slices.Sort(all)
	figures := map[string]float64{"per_second": float64(len(all)) / took.Seconds(), "p50_ms": all[len(all)/2]}
	_ = json.NewEncoder(os.Stdout).Encode(figures)
}

// together does the work of all clients at once; the first error ends the program.
func together(clients int, work func(client int) error) {
	var group sync.WaitGroup
	for client := range clients {
		group.Go(func() {
			if err := work(client); err != nil {
				log.Fatalf("writers: client %d: %v", client, err)
			}
		})
	}
	group.Wait()
}

// closedLoop returns the milliseconds of the writes that are answered from begin on, of which there is at least one.
func closedLoop(write writer, begin, end time.Time) ([]float64, error) {
	var latencies []float64
	for number, now := uint64(2), time.Now(); now.Before(end) || latencies == nil; number++ {
		sent := now
		if err := write(number); err != nil {
			return nil, err
		}
		if now = time.Now(); now.After(begin) {
			latencies = append(latencies, now.Sub(sent).Seconds()*1000)
		}
	}
	return latencies, nil
}

// order is the command of docs/specifications/layout.md for one lot at 100 in instrument 1; a buy if its id is odd.
func order(client int, id uint64) []byte {
	const limitGTC = 2 | 1<<4
	packed := []byte{'D', byte(2 - id%2), limitGTC, 0}
	for _, field := range []uint32{1, uint32(1 + client), 0} {
		packed = little.AppendUint32(packed, field)
	}
	return appendWords(packed, id, 0, 100, 1)
}

func appendWords(packed []byte, words ...uint64) []byte {
	for _, word := range words {
		packed = little.AppendUint64(packed, word)
	}
	return packed
}

// etcd puts each order under a new key.
func etcd(address string, client int) (writer, error) {
	connection, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	return func(number uint64) error {
		// A PutRequest has the key as field 1 and the value as field 2.  As unknown fields, they need no generated code.
		key := fmt.Appendf(nil, "%d/%d/%d", os.Getpid(), client, number)
		fields := protowire.AppendBytes(protowire.AppendTag(nil, 1, protowire.BytesType), key)
		fields = protowire.AppendBytes(protowire.AppendTag(fields, 2, protowire.BytesType), order(client, number))
		request := &emptypb.Empty{}
		request.ProtoReflect().SetUnknown(fields)
		return connection.Invoke(context.Background(), "/etcdserverpb.KV/Put", request, &emptypb.Empty{})
	}, err
}

// orderEntry opens a session of docs/specifications/protocol.md, and checks that each order is accepted.
func orderEntry(address string, client int) (writer, error) {
	const (
		frameOpen, frameOrders, frameError = 1, 3, 255
		// The offsets of the status in an answering frame, and of the type of its first report.
		status, execType = 9, 45
	)
	connection, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	reader := bufio.NewReader(connection)
	ask := func(frame []byte) ([]byte, error) {
		if _, err := connection.Write(append(little.AppendUint32(nil, uint32(len(frame))), frame...)); err != nil {
			return nil, err
		}
		var length uint32
		if err := binary.Read(reader, little, &length); err != nil {
			return nil, err
		}
		answer := make([]byte, length)
		if _, err := io.ReadFull(reader, answer); err != nil {
			return nil, err
		}
		if answer[0] == frameError || answer[status] != 1 {
			return nil, fmt.Errorf("refused: %q", answer)
		}
		return answer, nil
	}
	_, err = ask([]byte{frameOpen, 1, 0})
	// Orders of an earlier run may still rest, so their ids must not come again.
	firstID := uint64(os.Getpid()) << 32
	return func(number uint64) error {
		frame := append(appendWords([]byte{frameOrders}, number, number-1, 0), 1, 1, 0, 0, 1, 0, 0, 0)
		answer, err := ask(append(frame, order(client, firstID+number)...))
		if err == nil && answer[execType] != '0' {
			return fmt.Errorf("rejected: %q", answer)
		}
		return err
	}, err
}
