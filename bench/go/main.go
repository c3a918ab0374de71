// Loads of transactions, groups of KIP-848 and share groups, as single requests to one broker: no client library's work is measured.
//
//	copy ADDRESS TOPIC OTHER-TOPIC LOOPS WARM-SECONDS SECONDS
//	commit ADDRESS TOPIC WARM-SECONDS SECONDS
//	group ADDRESS MEMBERS PARTITIONS TOPIC…
//	share ADDRESS TOPIC MEMBERS PARTITIONS WARM-SECONDS SECONDS
//
// It prints lines of JSON: one when a measured stretch begins, and one with what was found when that has ended.
package main

import (
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"
)

func main() {
	switch rest := os.Args[2:]; os.Args[1] {
	case "copy":
		copyLoops(rest[0], rest[1], rest[2], must(strconv.Atoi(rest[3])), seconds(rest[4]), seconds(rest[5]))
	case "commit":
		commitLatency(rest[0], rest[1], seconds(rest[2]), seconds(rest[3]))
	case "group":
		largeGroup(rest[0], must(strconv.Atoi(rest[1])), must(strconv.Atoi(rest[2])), rest[3:])
	case "share":
		shareGroup(rest[0], rest[1], must(strconv.Atoi(rest[2])), must(strconv.Atoi(rest[3])), seconds(rest[4]), seconds(rest[5]))
	default:
		fail("there is no load %s", os.Args[1])
	}
}

// measure runs a stretch, and prints what it found with its length and this process's CPU.
func measure(stretch func() map[string]any) {
	fmt.Println("{}")
	begin := time.Now()
	user, system := cpu()
	found := stretch()
	userAfter, systemAfter := cpu()
	found["seconds"] = time.Since(begin).Seconds()
	found["client_cpu_seconds"] = map[string]float64{"user": userAfter - user, "system": systemAfter - system}
	fmt.Println(string(must(json.Marshal(found))))
}

func cpu() (user, system float64) {
	var used syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &used))
	return float64(used.Utime.Nano()) / 1e9, float64(used.Stime.Nano()) / 1e9
}

func seconds(text string) time.Duration {
	return must(time.ParseDuration(text + "s"))
}

func fail(format string, values ...any) {
	fmt.Fprintf(os.Stderr, "error: "+format+"\n", values...)
	os.Exit(1)
}

func check(err error) {
	if err != nil {
		fail("%v", err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
