// Command quickfixgo buys one lot of ACME at a time through QuickFIX/Go, whether it is connected or not.
//
//	quickfixgo SETTINGS
//
// Each line on standard input is a number of orders to send.  Each message about an order is a line on standard output:
// its type, its ClOrdID and, if it has one, its ExecID.  The program logs out when standard input ends.
package main

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/quickfixgo/enum"
	"github.com/quickfixgo/quickfix"
	"github.com/quickfixgo/quickfix/log/file"
	store "github.com/quickfixgo/quickfix/store/file"
	"github.com/quickfixgo/tag"
)

const pause = 5 * time.Millisecond

// trader is told what comes from the gateway.
type trader struct {
	once     sync.Once
	loggedOn chan quickfix.SessionID
}

func (t *trader) OnCreate(quickfix.SessionID) {}
func (t *trader) OnLogout(quickfix.SessionID) {}

func (t *trader) OnLogon(session quickfix.SessionID) {
	t.once.Do(func() { t.loggedOn <- session })
}

func (t *trader) ToApp(*quickfix.Message, quickfix.SessionID) error { return nil }

// ToAdmin prints what QuickFIX/Go does not accept from the gateway.
func (t *trader) ToAdmin(message *quickfix.Message, _ quickfix.SessionID) {
	if message.IsMsgTypeOf(string(enum.MsgType_REJECT)) {
		fmt.Println("REJECTS", message)
	}
}

func (t *trader) FromAdmin(message *quickfix.Message, _ quickfix.SessionID) quickfix.MessageRejectError {
	if message.IsMsgTypeOf(string(enum.MsgType_REJECT)) {
		fmt.Println("REJECT", message)
	}
	return nil
}

func (t *trader) FromApp(message *quickfix.Message, _ quickfix.SessionID) quickfix.MessageRejectError {
	name, reject := message.Body.GetString(tag.ClOrdID)
	if reject != nil {
		return reject
	}
	if !message.IsMsgTypeOf(string(enum.MsgType_EXECUTION_REPORT)) {
		kind, _ := message.MsgType()
		fmt.Println(kind, name)
		return nil
	}
	execType, reject := message.Body.GetString(tag.ExecType)
	if reject != nil {
		return reject
	}
	execID, reject := message.Body.GetString(tag.ExecID)
	if reject != nil {
		return reject
	}
	fmt.Println(execType, name, execID)
	return nil
}

// order is a limit order that rests until it is executed or cancelled.
func order(name string) *quickfix.Message {
	message := quickfix.NewMessage()
	message.Header.SetString(tag.MsgType, string(enum.MsgType_ORDER_SINGLE))
	message.Body.SetString(tag.ClOrdID, name)
	message.Body.SetString(tag.HandlInst, string(enum.HandlInst_AUTOMATED_EXECUTION_ORDER_PRIVATE_NO_BROKER_INTERVENTION))
	message.Body.SetString(tag.Symbol, "ACME")
	message.Body.SetString(tag.Side, string(enum.Side_BUY))
	message.Body.SetString(tag.OrderQty, "1")
	message.Body.SetString(tag.OrdType, string(enum.OrdType_LIMIT))
	message.Body.SetString(tag.Price, "99.95")
	message.Body.SetString(tag.TimeInForce, string(enum.TimeInForce_GOOD_TILL_CANCEL))
	message.Body.SetField(tag.TransactTime, quickfix.FIXUTCTimestamp{Time: time.Now()})
	return message
}

func trade(settingsPath string) error {
	settingsFile, err := os.Open(settingsPath)
	if err != nil {
		return err
	}
	defer settingsFile.Close()
	settings, err := quickfix.ParseSettings(settingsFile)
	if err != nil {
		return err
	}
	logs, err := file.NewLogFactory(settings)
	if err != nil {
		return err
	}
	app := &trader{loggedOn: make(chan quickfix.SessionID, 1)}
	initiator, err := quickfix.NewInitiator(app, store.NewStoreFactory(settings), settings, logs)
	if err != nil {
		return err
	}
	if err := initiator.Start(); err != nil {
		return err
	}
	defer initiator.Stop()
	session := <-app.loggedOn
	sent := 0
	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		orders, err := strconv.Atoi(lines.Text())
		if err != nil {
			return err
		}
		for last := sent + orders; sent < last; time.Sleep(pause) {
			sent++
			if err := quickfix.SendToTarget(order(fmt.Sprintf("order-%d", sent)), session); err != nil {
				return err
			}
		}
	}
	return lines.Err()
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: quickfixgo SETTINGS")
	}
	if err := trade(os.Args[1]); err != nil {
		log.Fatal(err)
	}
}
