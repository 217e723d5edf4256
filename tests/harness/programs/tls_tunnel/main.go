// Connects stdin and stdout to a TLS server, with Go's default settings: tunnel HOST:PORT
package main

import (
	"crypto/tls"
	"io"
	"log"
	"os"
)

func main() {
	server, err := tls.Dial("tcp", os.Args[1], nil)
	if err != nil {
		log.Fatal(err)
	}
	go io.Copy(server, os.Stdin)
	if _, err := io.Copy(os.Stdout, server); err != nil {
		log.Fatal(err)
	}
}
