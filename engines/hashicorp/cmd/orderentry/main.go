// Command orderentry buys on an exchange over binary order entry, wherever its leader is, and prints every report.
//
//	orderentry --addresses 127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003 --count 100 --price 9995
//
// The addresses are those of the nodes' option --order-entry.  Each report is one line of JSON; prices are ticks and
// quantities are lots.  docs/specifications/protocol.md describes the protocol.  The program uses the standard library
// only and is meant as a template.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"log"
	"os"
	"strings"
)

// The packed layout of docs/specifications/layout.md.
const (
	layoutVersion    = 1
	kindOrders       = 1
	answerHeaderSize = 16
	reportSize       = 88

	typeNew  = 'D'
	buy      = 1
	limitGTC = 2 | 1<<4
)

// order is a limit order that rests until it is executed or cancelled.
type order struct {
	instrument, account uint32
	clOrdID             uint64
	price, quantity     int64
}

// batch is the packed batch with this one order.
func (o order) batch() []byte {
	packed := []byte{layoutVersion, kindOrders, 0, 0}
	packed = little.AppendUint32(packed, 1)
	packed = append(packed, typeNew, buy, limitGTC, 0)
	for _, field := range []uint32{o.instrument, o.account, 0} {
		packed = little.AppendUint32(packed, field)
	}
	for _, field := range []uint64{o.clOrdID, 0, uint64(o.price), uint64(o.quantity)} {
		packed = little.AppendUint64(packed, field)
	}
	return packed
}

// report is what is printed of a packed report.
type report struct {
	Sequence  int    `json:"sequence"`
	ExecType  string `json:"exec_type"`
	OrdStatus string `json:"ord_status"`
	Reason    byte   `json:"reason"`
	OrderID   uint64 `json:"order_id"`
	ClOrdID   uint64 `json:"cl_ord_id"`
	LastPx    int64  `json:"last_px"`
	LastQty   int64  `json:"last_qty"`
	LeavesQty int64  `json:"leaves_qty"`
	CumQty    int64  `json:"cum_qty"`
}

func unpack(sequence int, packed []byte) report {
	number := func(at int) int64 { return int64(little.Uint64(packed[at:])) }
	return report{
		Sequence:  sequence,
		ExecType:  string(packed[0:1]),
		OrdStatus: string(packed[1:2]),
		Reason:    packed[3],
		OrderID:   uint64(number(16)),
		ClOrdID:   uint64(number(24)),
		LastPx:    number(56),
		LastQty:   number(64),
		LeavesQty: number(72),
		CumQty:    number(80),
	}
}

func run() error {
	addresses := flag.String("addresses", "", "host:port of the nodes for order entry, separated by commas")
	name := flag.String("name", "orderentry", "name of the client, which operators see")
	count := flag.Int("count", 1, "number of orders")
	instrument := flag.Uint("instrument", 1, "number of the instrument")
	account := flag.Uint("account", 1, "trading account")
	first := flag.Uint64("first", 1, "client order id of the first order; the others follow")
	price := flag.Int64("price", 1, "limit in ticks")
	quantity := flag.Int64("quantity", 1, "quantity in lots")
	flag.Parse()
	if *addresses == "" {
		return errors.New("--addresses: there is none")
	}
	batches := make([][]byte, *count)
	for n := range batches {
		batches[n] = order{uint32(*instrument), uint32(*account), *first + uint64(n), *price, *quantity}.batch()
	}
	out := json.NewEncoder(os.Stdout)
	trader := &session{addresses: strings.Split(*addresses, ","), name: *name}
	return trader.run(batches, func(sequence int, answer []byte) {
		for at := answerHeaderSize; at+reportSize <= len(answer); at += reportSize {
			if err := out.Encode(unpack(sequence, answer[at:at+reportSize])); err != nil {
				log.Fatal(err)
			}
		}
	})
}

func main() {
	log.SetFlags(0)
	if err := run(); err != nil {
		log.Fatal(err)
	}
}
