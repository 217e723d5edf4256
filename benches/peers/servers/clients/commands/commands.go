// Package commands is the interface between the benchmark and its clients.
//
// A command is a line on stdin with a name and whole numbers. Its reply is a line of JSON on stdout. A program whose work does not
// arrive prints the reason to stderr and exits with 1.
package commands

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"
)

// Timeout is the longest wait for the work of one command.
const Timeout = 20 * time.Second

// Reply has the figures of a command, by name.
type Reply map[string]any

// Serve runs commands until stdin ends.
func Serve(handlers map[string]func(arguments []int) Reply) {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Fields(lines.Text())
		var arguments []int
		for _, word := range words[1:] {
			number, err := strconv.Atoi(word)
			Check(err)
			arguments = append(arguments, number)
		}
		Check(json.NewEncoder(os.Stdout).Encode(handlers[words[0]](arguments)))
	}
}

// Fail prints a reason and ends the program.
func Fail(format string, values ...any) {
	fmt.Fprintf(os.Stderr, format+"\n", values...)
	os.Exit(1)
}

// Check ends the program if there is an error.
func Check(err error) {
	if err != nil {
		Fail("%v", err)
	}
}

// Await waits until count returns at least the expected number, and ends the program after Timeout.
func Await(what string, expected int, count func() int64) {
	for began := time.Now(); count() < int64(expected); time.Sleep(time.Millisecond) {
		if time.Since(began) > Timeout {
			Fail("only %d of %d %s arrived", count(), expected, what)
		}
	}
}

// Pace waits until the step with this index is due in a series of perSecond steps a second, and returns the due time.
func Pace(began time.Time, index, perSecond int) time.Time {
	due := began.Add(time.Duration(index) * time.Second / time.Duration(perSecond))
	time.Sleep(time.Until(due))
	return due
}
