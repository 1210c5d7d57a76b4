// The library's MemoryStorage, with a copy on the lab's disk.

package main

import (
	"math"

	"go.etcd.io/etcd/raft"
	pb "go.etcd.io/etcd/raft/raftpb"
)

type disk struct {
	HardState pb.HardState
	Snapshot  pb.Snapshot
	Entries   []pb.Entry
}

type storage struct {
	*raft.MemoryStorage
	initial []uint64
}

func load(stored disk, initial []uint64) storage {
	memory := raft.NewMemoryStorage()
	if !raft.IsEmptySnap(stored.Snapshot) {
		check(memory.ApplySnapshot(stored.Snapshot))
	}
	check(memory.Append(stored.Entries))
	check(memory.SetHardState(stored.HardState))
	return storage{memory, initial}
}

// InitialState has the initial members until there is a snapshot.
func (s storage) InitialState() (pb.HardState, pb.ConfState, error) {
	hardState, members, err := s.MemoryStorage.InitialState()
	if len(members.Voters) == 0 {
		members.Voters = s.initial
	}
	return hardState, members, err
}

func (s storage) log() []pb.Entry {
	first, last := must(s.FirstIndex()), must(s.LastIndex())
	if last < first {
		return nil
	}
	return must(s.Entries(first, last+1, math.MaxUint64))
}

// sync stores everything. The lab holds back later outputs until that is durable.
func (s storage) sync() {
	hardState, _, err := s.InitialState()
	check(err)
	output("write", object{"id": 0, "values": disk{hardState, must(s.Snapshot()), s.log()}})
}
