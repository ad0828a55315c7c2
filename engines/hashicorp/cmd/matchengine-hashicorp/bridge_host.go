package main

import (
	"encoding/json"
	"errors"
	"fmt"
)

// debtChanged implements host.
func (b *bridge) debtChanged(owed position) {
	if owed == unknownDebt {
		b.send(frameDebt, nil)
	} else {
		b.sendJSON(frameDebt, owed)
	}
}

// calledBy implements host.
func (b *bridge) calledBy(sender caller) {
	b.sendJSON(frameCalled, sender)
}

// contradicted implements host.
func (b *bridge) contradicted(text string) {
	b.send(frameContradicted, []byte(text))
}

// vetLeader implements host.  Snapshots are installed one at a time.
func (b *bridge) vetLeader(leader caller) bool {
	b.vettings++
	number := b.vettings
	b.sendJSON(frameVet, map[string]any{"number": number, "leader": leader})
	return b.await(func() bool { return b.vetted >= number })
}

// takeStrangers replaces the addresses whose requests the gate refuses.
func (b *bridge) takeStrangers(body []byte) error {
	var addresses []string
	if err := json.Unmarshal(body, &addresses); err != nil {
		return fmt.Errorf("bridge: refused callers: %w", err)
	}
	if !b.running.Load() {
		return errors.New("bridge: refused callers before Raft runs")
	}
	b.gate.strangers.Store(&addresses)
	return nil
}

// takeDebt returns when the debt is on the disk, so that these frames take effect in their order.
func (b *bridge) takeDebt(body []byte) error {
	var owed struct {
		Debt position `json:"debt"`
		Term uint64   `json:"term"`
	}
	if err := json.Unmarshal(body, &owed); err != nil {
		return fmt.Errorf("bridge: a debt: %w", err)
	}
	if !b.running.Load() {
		return errors.New("bridge: a debt before Raft runs")
	}
	return b.gate.debt.owe(owed.Debt, owed.Term)
}
