// etcd's raft package as a node of the lab, for all stages.
//
// It handles each Ready as etcd's server does, with a synchronous write, and exits once it has applied
// its own removal. So it needs the options `--blocking-writes --exit-after-removal`.
package main

import (
	"encoding/json"
	"io"
	"log"
	"math/rand"
	"os"
	"reflect"
	"strconv"
	"strings"

	"go.etcd.io/etcd/raft"
	pb "go.etcd.io/etcd/raft/raftpb"
)

const (
	tickMs         = 25
	electionTicks  = 6
	heartbeatTicks = 2
)

type node struct {
	start     input
	raft      *raft.RawNode
	storage   storage
	random    *rand.Rand
	timeout   int
	machine   machine
	members   pb.ConfState
	applied   uint64
	isRemoved bool
	// The ID of each request that waits for its entry.
	proposals map[request]uint64
	// The key of each read by its ID, and the reads that wait for their read index to be applied.
	reads     map[uint64]string
	confirmed []raft.ReadState
}

func main() {
	var n *node
	for stdin := json.NewDecoder(os.Stdin); n == nil || !n.isRemoved; {
		var in input
		err := stdin.Decode(&in)
		if err == io.EOF {
			return
		}
		check(err)
		if n == nil {
			n = newNode(in)
		}
		n.handle(in)
		for n.raft.HasReady() {
			n.handleReady(n.raft.Ready())
		}
		n.report()
	}
}

func newNode(start input) *node {
	n := &node{
		start:     start,
		storage:   load(start.Disk, start.Nodes),
		random:    rand.New(rand.NewSource(start.Seed)),
		machine:   newMachine(),
		members:   pb.ConfState{Voters: start.Nodes},
		proposals: map[request]uint64{},
		reads:     map[uint64]string{},
	}
	if !raft.IsEmptySnap(start.Disk.Snapshot) {
		n.restore(start.Disk.Snapshot)
	}
	n.raft = must(raft.NewRawNode(&raft.Config{
		ID:              start.ID,
		ElectionTick:    electionTicks,
		HeartbeatTick:   heartbeatTicks,
		Storage:         n.storage,
		Applied:         n.applied,
		MaxSizePerMsg:   1 << 20,
		MaxInflightMsgs: 256,
		CheckQuorum:     true,
		PreVote:         true,
		Logger:          &raft.DefaultLogger{Logger: log.New(os.Stderr, "", 0)},
	}))
	return n
}

func (n *node) handle(in input) {
	switch in.Type {
	case "start":
		output("timer", object{"name": "tick", "min": 1, "max": tickMs})
	case "timer":
		n.tick()
		output("timer", object{"name": "tick", "min": tickMs})
	case "message":
		var message pb.Message
		check(message.Unmarshal(in.Body))
		_ = n.raft.Step(message) // It rejects responses from unknown nodes.
	case "request":
		if err := n.request(in.ID, in.request); err != nil {
			output("reply", object{"id": in.ID, "ok": false})
		}
	}
}

// tick first replaces the election timeout, which the library draws from a private generator.
func (n *node) tick() {
	state := reflect.ValueOf(n.raft).Elem().FieldByName("raft").Elem()
	if state.FieldByName("electionElapsed").Int() == 0 {
		n.timeout = electionTicks + n.random.Intn(electionTicks)
	}
	*(*int)(state.FieldByName("randomizedElectionTimeout").Addr().UnsafePointer()) = n.timeout
	n.raft.Tick()
}

func (n *node) request(id uint64, r request) error {
	if r.Op == "get" {
		n.reads[id] = r.Key
		n.raft.ReadIndex([]byte(strconv.FormatUint(id, 10)))
		return nil
	}
	n.proposals[r] = id
	command := must(json.Marshal(r))
	switch r.Op {
	case "add":
		return n.raft.ProposeConfChange(pb.ConfChange{Type: pb.ConfChangeAddNode, NodeID: r.Node, Context: command})
	case "remove":
		return n.raft.ProposeConfChange(pb.ConfChange{Type: pb.ConfChangeRemoveNode, NodeID: r.Node, Context: command})
	}
	return n.raft.Propose(command)
}

func (n *node) handleReady(ready raft.Ready) {
	// A leader may send entries while it writes them (thesis §10.2.1).
	isLeader := n.raft.BasicStatus().RaftState == raft.StateLeader
	if isLeader {
		send(ready.Messages)
	}
	hasSnapshot, hasState := !raft.IsEmptySnap(ready.Snapshot), !raft.IsEmptyHardState(ready.HardState)
	if hasSnapshot {
		check(n.storage.ApplySnapshot(ready.Snapshot))
		n.restore(ready.Snapshot)
	}
	if hasState {
		check(n.storage.SetHardState(ready.HardState))
	}
	check(n.storage.Append(ready.Entries))
	if hasSnapshot || hasState || len(ready.Entries) > 0 {
		n.storage.sync()
	}
	if !isLeader {
		send(ready.Messages)
	}
	for _, entry := range ready.CommittedEntries {
		n.apply(entry)
	}
	n.serveReads(ready.ReadStates)
	n.raft.Advance(ready)
	for _, message := range ready.Messages {
		if message.Type == pb.MsgSnap {
			n.raft.ReportSnapshot(message.To, raft.SnapshotFinish)
		}
	}
}

func send(messages []pb.Message) {
	for _, message := range messages {
		// The description begins with the sender and the recipient, and the lab wants the type first.
		_, label, _ := strings.Cut(raft.DescribeMessage(message, nil), " ")
		output("send", object{"to": message.To, "body": must(message.Marshal()), "label": label})
	}
}

// decode returns an entry's request, which is empty for a no-op, and its configuration change.
func decode(entry pb.Entry) (r request, change pb.ConfChange) {
	command := entry.Data
	if entry.Type == pb.EntryConfChange {
		check(change.Unmarshal(entry.Data))
		command = change.Context
	}
	if len(command) > 0 {
		check(json.Unmarshal(command, &r))
	}
	return r, change
}

func (n *node) apply(entry pb.Entry) {
	r, change := decode(entry)
	n.applied = entry.Index
	output("apply", object{"index": entry.Index, "command": r.reported()})
	isChange := n.machine.apply(r) && entry.Type == pb.EntryConfChange
	if isChange {
		n.members = *n.raft.ApplyConfChange(change)
		n.isRemoved = n.isRemoved || (r.Op == "remove" && r.Node == n.start.ID)
	}
	if id, isOurs := n.proposals[r]; isOurs {
		output("reply", object{"id": id, "ok": true, "result": n.machine.Sum})
		delete(n.proposals, r)
	}
	// A new node accepts only a snapshot whose configuration includes it.
	isFull := n.applied >= must(n.storage.FirstIndex())+n.start.LogLimit-1
	if isChange || (isFull && n.start.Stage >= 4) {
		must(n.storage.CreateSnapshot(n.applied, &n.members, must(json.Marshal(n.machine))))
		check(n.storage.Compact(n.applied))
	}
}

func (n *node) restore(snapshot pb.Snapshot) {
	n.machine = newMachine()
	check(json.Unmarshal(snapshot.Data, &n.machine))
	n.members = snapshot.Metadata.ConfState
	n.applied = snapshot.Metadata.Index
	output("restore", object{"index": n.applied, "state": n.machine.Sum})
}

func (n *node) serveReads(confirmed []raft.ReadState) {
	var waiting []raft.ReadState
	for _, read := range append(n.confirmed, confirmed...) {
		id := must(strconv.ParseUint(string(read.RequestCtx), 10, 64))
		if read.Index > n.applied {
			waiting = append(waiting, read)
		} else if key, isOurs := n.reads[id]; isOurs {
			output("reply", object{"id": id, "ok": true, "result": n.machine.Values[key]})
			delete(n.reads, id)
		}
	}
	n.confirmed = waiting
}

func (n *node) report() {
	status, snapshot := n.raft.BasicStatus(), must(n.storage.Snapshot()).Metadata
	role := "follower" // A pre-candidate has not begun an election yet.
	if status.RaftState == raft.StateCandidate {
		role = "candidate"
	} else if status.RaftState == raft.StateLeader {
		role = "leader"
	}
	var entries []object
	for _, entry := range n.storage.log() {
		r, _ := decode(entry)
		entries = append(entries, object{"term": entry.Term, "command": r.reported()})
	}
	output("done", object{
		"term":     status.Term,
		"role":     role,
		"commit":   status.Commit,
		"snapshot": object{"index": snapshot.Index, "term": snapshot.Term},
		"log":      entries,
	})
	check(stdout.Flush())
}
