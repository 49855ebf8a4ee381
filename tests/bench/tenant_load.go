// One tenant's load on a server of the etcd API: a quiet client, or a flood. It prints `ready`, runs
// until its standard input ends, and then prints one JSON object.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"os"
	"sort"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"go.etcd.io/etcd/pkg/logutil"
)

const (
	// As in kube-apiserver's health check.
	requestTimeout = 2 * time.Second
	leaseSeconds   = 3
	quietPeriod    = 20 * time.Millisecond
)

var (
	endpoints   = flag.String("endpoints", "", "HOST:PORT,...")
	mode        = flag.String("mode", "", "quiet, or a flood: lists, writes, watches, small or leases")
	prefix      = flag.String("prefix", "/", "of all keys")
	authority   = flag.String("ca", "", "connect with TLS, and trust the certificates in this file")
	certificate = flag.String("cert", "", "the client's certificate")
	privateKey  = flag.String("key", "", "its key")
	atLeast     = flag.Int("at-least", 0, "go on until so many requests of the flood have succeeded")

	// It ends with the standard input.
	running, stop = context.WithCancel(context.Background())
	workers       sync.WaitGroup
	noise         string

	mutex  sync.Mutex
	took   = map[string][]time.Duration{}
	failed = map[string]int{}
)

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

func connect() *clientv3.Client {
	// The client would log each refusal.
	logs := logutil.DefaultZapLoggerConfig
	logs.OutputPaths = []string{os.DevNull}
	config := clientv3.Config{Endpoints: strings.Split(*endpoints, ","), LogConfig: &logs}
	if *authority != "" {
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool(),
			Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(*certificate, *privateKey))}}
		config.TLS.RootCAs.AppendCertsFromPEM(must(os.ReadFile(*authority)))
	}
	return must(clientv3.New(config))
}

func value(bytes int) string { return noise[rand.Intn(len(noise)-bytes):][:bytes] }

func record(kind string, start time.Time, err error) {
	mutex.Lock()
	defer mutex.Unlock()
	if err == nil {
		took[kind] = append(took[kind], time.Since(start))
	} else if kind != "flood" || running.Err() == nil {
		failed[kind+": "+err.Error()]++
	}
}

func successes(kind string) int {
	mutex.Lock()
	defer mutex.Unlock()
	return len(took[kind])
}

// Each of `count` workers sends one request after the other, with no pause even after an error.
func flood(count int, request func(worker int) error) {
	workers.Add(count)
	for n := 0; n < count; n++ {
		go func(n int) {
			defer workers.Done()
			for running.Err() == nil {
				start := time.Now()
				record("flood", start, request(n))
			}
		}(n)
	}
}

// Starts a request in each period, whether or not the earlier ones have ended.
func regularly(kind string, period time.Duration, request func(context.Context) error) {
	workers.Add(1)
	go func() {
		defer workers.Done()
		for ticks := time.Tick(period); running.Err() == nil; <-ticks {
			workers.Add(1)
			go func(start time.Time) {
				defer workers.Done()
				limited, cancel := context.WithTimeout(context.Background(), requestTimeout)
				defer cancel()
				record(kind, start, request(limited))
			}(time.Now())
		}
	}()
}

func fill(client *clientv3.Client, under string, keys, bytes int) {
	for first := 0; first < keys; first += 100 {
		var puts []clientv3.Op
		for n := first; n < first+100; n++ {
			puts = append(puts, clientv3.OpPut(fmt.Sprint(under, n), value(bytes)))
		}
		must(client.Txn(running).Then(puts...).Commit())
	}
}

// A control plane at rest. The value of each put is its time, which gives the delay of its event.
func quiet(client *clientv3.Client) func() {
	fill(client, *prefix+"listed/", 100, 1000)
	lease := must(client.Grant(running, leaseSeconds)).ID
	must(client.Put(running, *prefix+"leased", "v", clientv3.WithLease(lease)))
	renewals := must(client.KeepAlive(context.Background(), lease))
	go func() {
		for range renewals {
		}
		record("lease", time.Now(), fmt.Errorf("the renewals have ended"))
	}()
	events := client.Watch(context.Background(), *prefix+"put/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	<-events
	go func() {
		for response := range events {
			for _, event := range response.Events {
				record("event", must(time.Parse(time.RFC3339Nano, string(event.Kv.Value))), nil)
			}
		}
		record("event", time.Now(), fmt.Errorf("the watch has ended"))
	}()
	regularly("put", quietPeriod, func(limited context.Context) error {
		_, err := client.Put(limited, fmt.Sprint(*prefix, "put/", rand.Intn(100)), time.Now().Format(time.RFC3339Nano))
		return err
	})
	regularly("get", quietPeriod, func(limited context.Context) error {
		response, err := client.Get(limited, *prefix+"leased")
		if err == nil && response.Count != 1 {
			return fmt.Errorf("the lease is lost")
		}
		return err
	})
	regularly("list", 10*quietPeriod, func(limited context.Context) error {
		_, err := client.Get(limited, *prefix+"listed/", clientv3.WithPrefix())
		return err
	})
	return func() {
		for end := time.Now().Add(requestTimeout); time.Now().Before(end); time.Sleep(quietPeriod) {
			mutex.Lock()
			complete := len(took["event"]) >= len(took["put"])
			mutex.Unlock()
			if complete {
				return
			}
		}
	}
}

// Opens streams on several connections that never read their events.
func openSlowWatches(key string) {
	for connection := 0; connection < 10; connection++ {
		watches := pb.NewWatchClient(connect().ActiveConnection())
		for n := 0; n < 100; n++ {
			create := &pb.WatchCreateRequest{Key: []byte(key), PrevKv: true}
			request := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}
			must(0, must(watches.Watch(running)).Send(request))
		}
	}
}

func startFlood(client *clientv3.Client) {
	put := func(bytes int) func(int) error {
		return func(worker int) error {
			_, err := client.Put(running, fmt.Sprint(*prefix, worker), value(bytes))
			return err
		}
	}
	switch *mode {
	case "lists":
		fill(client, *prefix+"listed/", 5000, 2000)
		flood(64, func(int) error {
			_, err := client.Get(running, *prefix+"listed/", clientv3.WithPrefix())
			return err
		})
	case "writes":
		flood(64, put(1<<20))
	case "small":
		flood(2000, put(256))
	case "watches":
		openSlowWatches(*prefix + "0")
		flood(1, put(64<<10))
	case "leases":
		flood(500, func(worker int) error {
			lease, err := client.Grant(running, 2)
			if err == nil {
				_, err = client.Put(running, fmt.Sprint(*prefix, lease.ID), "v", clientv3.WithLease(lease.ID))
			}
			return err
		})
	default:
		log.Fatalf("there is no mode %q", *mode)
	}
}

func main() {
	flag.Parse()
	if *endpoints == "" {
		log.Fatal("-endpoints is required")
	}
	bytes := make([]byte, 16<<20)
	rand.Read(bytes)
	noise = string(bytes)
	drain := func() {}
	if *mode == "quiet" {
		drain = quiet(connect())
	} else {
		startFlood(connect())
	}
	fmt.Println("ready")
	must(io.Copy(io.Discard, os.Stdin))
	for *mode != "quiet" && successes("flood") < *atLeast {
		time.Sleep(quietPeriod)
	}
	stop()
	workers.Wait()
	drain()
	mutex.Lock()
	report := map[string]any{"failed": failed}
	for kind, all := range took {
		sort.Slice(all, func(i, j int) bool { return all[i] < all[j] })
		report[kind] = map[string]any{"count": len(all), "p50_ms": all[len(all)/2].Seconds() * 1000,
			"p99_ms": all[len(all)*99/100].Seconds() * 1000, "max_ms": all[len(all)-1].Seconds() * 1000}
	}
	must(os.Stdout.Write(must(json.Marshal(report))))
}
