// Calls Flotilla from Go: put, get, scan, and the reason of an error.
//
// usage: go run . HOST:PORT
// The generated stubs must be in flotilla/v1 beside this file (docs/stubs.md).
package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	flotillav1 "example/flotilla/v1"
)

// errorInfo returns the ErrorInfo of a failed call, or nil if gRPC itself raised the error.
func errorInfo(err error) *errdetails.ErrorInfo {
	for _, detail := range status.Convert(err).Details() {
		if info, ok := detail.(*errdetails.ErrorInfo); ok {
			return info
		}
	}
	return nil
}

func run(ctx context.Context, kv flotillav1.KVClient) error {
	key := []byte("fruit/apple")
	for _, put := range []*flotillav1.PutRequest{
		{Key: key, Value: []byte("red")},
		{Key: []byte("fruit/banana"), Value: []byte("yellow")},
	} {
		if _, err := kv.Put(ctx, put); err != nil {
			return err
		}
	}

	got, err := kv.Get(ctx, &flotillav1.GetRequest{Key: key})
	if err != nil {
		return err
	}
	fmt.Printf("get: %s\n", got.Value)

	pages, err := kv.Scan(ctx, &flotillav1.ScanRequest{Prefix: []byte("fruit/")})
	if err != nil {
		return err
	}
	for {
		page, err := pages.Recv()
		if err == io.EOF {
			break
		}
		if err != nil {
			return err
		}
		for _, row := range page.Rows {
			fmt.Printf("scan: %s = %s\n", row.Key, row.Value)
		}
	}

	_, err = kv.CompareAndSet(ctx, &flotillav1.CompareAndSetRequest{
		Key:       key,
		Condition: &flotillav1.Condition{Condition: &flotillav1.Condition_Absent{Absent: true}},
		Value:     []byte("green"),
	})
	info := errorInfo(err)
	if info == nil {
		return err
	}
	fmt.Printf("error: %s, retry %s\n", info.Reason, info.Metadata["retry"])
	return nil
}

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: go run . HOST:PORT")
		os.Exit(2)
	}
	// Dial and WithInsecure work with every grpc-go 1.x. Newer releases prefer NewClient.
	connection, err := grpc.Dial(os.Args[1], grpc.WithInsecure(),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(96<<20)))
	if err != nil {
		log.Fatal(err)
	}
	defer connection.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	if err := run(ctx, flotillav1.NewKVClient(connection)); err != nil {
		log.Fatal(err)
	}
}
