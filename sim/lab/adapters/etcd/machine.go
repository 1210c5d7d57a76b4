// The state machine of stages 4 to 6.

package main

// request is a client's request, and the command of its entry.
type request struct {
	Op      string `json:"op"`
	Command uint64 `json:"command,omitempty"`
	Client  uint64 `json:"client,omitempty"`
	Seq     uint64 `json:"seq,omitempty"`
	Key     string `json:"key,omitempty"`
	Value   string `json:"value,omitempty"`
	Node    uint64 `json:"node,omitempty"`
}

// reported returns the command as the lab expects it in a log.
func (r request) reported() any {
	switch r.Op {
	case "":
		return nil
	case "propose":
		return r.Command
	}
	return r
}

type machine struct {
	Sum     uint64
	Values  map[string]string
	LastSeq map[uint64]uint64
}

func newMachine() machine {
	return machine{Values: map[string]string{}, LastSeq: map[uint64]uint64{}}
}

// apply returns whether the request has taken effect. A retry has not.
func (m *machine) apply(r request) bool {
	if r.Op == "propose" {
		m.Sum = (31*m.Sum + r.Command) % 1000003
		return true
	}
	if r.Seq <= m.LastSeq[r.Client] {
		return false
	}
	m.LastSeq[r.Client] = r.Seq
	if r.Op == "append" {
		m.Values[r.Key] += r.Value
	}
	return true
}
