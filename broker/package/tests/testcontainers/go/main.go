// Starts a container of the given image, prints its bootstrap address and waits.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/testcontainers/testcontainers-go/modules/kafka"
)

func main() {
	container, err := kafka.Run(context.Background(), os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	brokers, err := container.Brokers(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("bootstrap", brokers[0])
	time.Sleep(time.Hour)
}
