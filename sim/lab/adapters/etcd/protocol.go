// The lines of the lab's protocol.

package main

import (
	"bufio"
	"encoding/json"
	"os"
)

// input has the fields of every kind of input.
type input struct {
	Type     string
	ID       uint64
	Stage    int
	Nodes    []uint64
	Seed     int64
	LogLimit uint64 `json:"log_limit"`
	Disk     disk
	Body     []byte
	request
}

type object = map[string]any

var stdout = bufio.NewWriter(os.Stdout)

func output(kind string, fields object) {
	fields["type"] = kind
	check(json.NewEncoder(stdout).Encode(fields))
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
