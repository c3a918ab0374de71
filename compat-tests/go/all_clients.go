//go:build !franzonly

package main

import (
	"weir/compat/client"
	"weir/compat/sarama"
	"weir/compat/segmentio"
)

func init() {
	libraries["sarama"] = func(bootstrap string) (client.Client, error) { return sarama.New(bootstrap) }
	libraries["kafka-go"] = func(bootstrap string) (client.Client, error) { return segmentio.New(bootstrap) }
}
