// Prints the fills of all accounts after a log index, and follows them through outages.
// See docs/specifications/feed-messages.md for the commands that build it.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	pb "fills/matchengine/v1"
)

// A node that has missed three heartbeats counts as lost.
const maxSilence = 12 * time.Second

func main() {
	addresses := flag.String("addresses", "127.0.0.1:50051,127.0.0.1:50052,127.0.0.1:50053", "the nodes")
	position := flag.Uint64("after", 0, "the log index after which to start")
	flag.Parse()
	for {
		for address := range strings.SplitSeq(*addresses, ",") {
			err := follow(address, position)
			if status.Code(err) == codes.PermissionDenied {
				log.Fatal(err)
			}
			log.Printf("%s: %v", address, err)
			time.Sleep(200 * time.Millisecond)
		}
	}
}

// follow prints the fills from one node and advances the position, until that node fails.
func follow(address string, position *uint64) error {
	connection, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer connection.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	watchdog := time.AfterFunc(maxSilence, cancel)
	defer watchdog.Stop()

	stream, err := pb.NewJournalClient(connection).DropCopy(ctx, &pb.DropCopyRequest{After: *position})
	if err != nil {
		return err
	}
	var reports []*pb.Report
	for {
		watchdog.Reset(maxSilence)
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		if response.GapUntil != 0 {
			return fmt.Errorf("the node lacks the log entries %d to %d", response.Index+1, response.GapUntil)
		}
		reports = append(reports, response.Reports...)
		if !response.More {
			// A backend stores the fills and the position in one transaction here.
			printFills(reports)
			*position = response.Index
			reports = nil
		}
	}
}

func printFills(reports []*pb.Report) {
	for _, report := range reports {
		if report.ExecType == "F" {
			fmt.Println(report.TradeId, report.Account, report.Side, report.LastQty, report.Symbol, report.LastPx)
		}
	}
}
