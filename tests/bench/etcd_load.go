// Loads a server of the etcd API through etcd's Go client, and prints one JSON object.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"os"
	"sort"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const resources = 100

var (
	endpoints = flag.String("endpoints", "", "HOST:PORT,...; requests go to all of them in turn")
	mode      = flag.String("mode", "", "one of the modes that main lists")
	shape     = flag.String("shape", "", "the request of hot: swap, refresh, nested, leased, replace or blind")
	second    = flag.String("second", "", "hot also puts a key after \"m\": same or own; disjoint and wide put 2 and 8 new keys, random 2 of 200")
	first     = flag.Int("first", 0, "the first key that fill writes")
	keys      = flag.Int("keys", 10000, "the number of keys")
	size      = flag.Int("bytes", 256, "the size of a value")
	workers   = flag.Int("workers", 256, "requests in flight")
	seconds   = flag.Float64("seconds", 3, "the length of the measurement")
	rate      = flag.Float64("rate", 200, "updates per second")
	shared    = flag.Bool("shared", false, "each watcher watches all keys, not one resource")
	authority = flag.String("ca", "", "connect with TLS, and trust the certificates in this file")

	background = context.Background()
	noise      string
)

func must[T any](result T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}

func prefix(n int) string { return fmt.Sprintf("/registry/r%02d/", n%resources) }

func key(n int) string { return fmt.Sprintf("%s%08d", prefix(n), n) }

// Values do not compress.
func value() string { return noise[rand.Intn(len(noise)-*size):][:*size] }

func connect() *clientv3.Client {
	config := clientv3.Config{Endpoints: strings.Split(*endpoints, ",")}
	if *authority != "" {
		config.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
		config.TLS.RootCAs.AppendCertsFromPEM(must(os.ReadFile(*authority)))
	}
	return must(clientv3.New(config))
}

type latencies struct {
	sync.Mutex
	all []time.Duration
}

func (l *latencies) addSince(start time.Time) {
	took := time.Since(start)
	l.Lock()
	defer l.Unlock()
	l.all = append(l.all, took)
}

func (l *latencies) microseconds(percentile int) float64 {
	l.Lock()
	defer l.Unlock()
	sort.Slice(l.all, func(i, j int) bool { return l.all[i] < l.all[j] })
	return float64(l.all[len(l.all)*percentile/100].Microseconds())
}

func inParallel(count int, work func(int)) {
	var running sync.WaitGroup
	running.Add(count)
	for n := 0; n < count; n++ {
		go func(n int) {
			defer running.Done()
			work(n)
		}(n)
	}
	running.Wait()
}

func closedLoop(client *clientv3.Client) map[string]float64 {
	var took latencies
	begun := time.Now()
	inParallel(*workers, func(worker int) {
		for n := *first + worker; ; n += *workers {
			start := time.Now()
			if *mode != "fill" {
				n = rand.Intn(*keys)
			}
			if n >= *keys || (*mode != "fill" && start.Sub(begun).Seconds() > *seconds) {
				return
			}
			if *mode != "get" {
				must(client.Put(background, key(n), value()))
			} else if must(client.Get(background, key(n))).Count != 1 {
				log.Fatalf("%s is missing", key(n))
			}
			took.addSince(start)
		}
	})
	count := float64(len(took.all))
	return map[string]float64{"requests": count, "per_s": count / time.Since(begun).Seconds()}
}

// All workers send transactions on one key. A swap counts even if its comparison fails.
func hotKey(client *clientv3.Client) map[string]float64 {
	name := key(0)
	put, get := clientv3.OpPut(name, "v"), clientv3.OpGet(name)
	if *shape == "leased" {
		put = clientv3.OpPut(name, "v", clientv3.WithLease(must(client.Grant(background, 600)).ID))
	}
	must(client.Do(background, put))
	unchanged := clientv3.Compare(clientv3.Value(name), "=", "v")
	if *shape == "nested" {
		exists := clientv3.Compare(clientv3.Version(name).WithPrefix(), ">", 0)
		put = clientv3.OpTxn([]clientv3.Cmp{exists}, []clientv3.Op{put, get}, nil)
	}
	if *shape == "replace" {
		put = clientv3.OpTxn(nil, []clientv3.Op{
			clientv3.OpDelete(name, clientv3.WithFromKey(), clientv3.WithPrevKV()),
			clientv3.OpTxn([]clientv3.Cmp{unchanged}, []clientv3.Op{put}, nil),
			clientv3.OpGet(name, clientv3.WithPrefix())}, nil)
	}
	var took latencies
	begun := time.Now()
	inParallel(*workers, func(worker int) {
		writes := []clientv3.Op{put}
		if *second == "same" {
			writes = append(writes, clientv3.OpPut("z", "v"))
		} else if *second == "own" {
			writes = append(writes, clientv3.OpPut(fmt.Sprint("z/", worker), "v"))
		}
		var revision int64
		for start := time.Now(); start.Sub(begun).Seconds() < *seconds; start = time.Now() {
			conditions := []clientv3.Cmp{unchanged}
			if *shape == "swap" {
				conditions[0] = clientv3.Compare(clientv3.ModRevision(name), "=", revision)
			} else if *shape == "blind" {
				conditions = nil
			}
			if prefixes, found := map[string]string{"disjoint": "az", "wide": "abcdefgh"}[*second]; found {
				writes = nil
				for _, prefix := range prefixes {
					fresh := fmt.Sprintf("%c/%d/%d", prefix, worker, start.UnixNano())
					writes = append(writes, clientv3.OpPut(fresh, "v"))
				}
			}
			if *second == "random" {
				writes = []clientv3.Op{clientv3.OpPut(fmt.Sprint("a/", rand.Intn(100)), "v"),
					clientv3.OpPut(fmt.Sprint("z/", rand.Intn(100)), "v")}
			}
			response := must(client.Txn(background).If(conditions...).Then(writes...).Else(get).Commit())
			if revision = response.Header.Revision; !response.Succeeded {
				revision = response.Responses[0].GetResponseRange().Kvs[0].ModRevision
			}
			took.addSince(start)
		}
	})
	return map[string]float64{"per_s": float64(len(took.all)) / time.Since(begun).Seconds(),
		"p99_us": took.microseconds(99)}
}

// Updates distinct keys as kube-apiserver does, at a fixed rate. Each watcher has its own client.
// It fails unless all events arrive.
func updates(client *clientv3.Client) map[string]float64 {
	chosen := rand.Perm(*keys)[:int(*rate**seconds)]
	revisions := make([]int64, len(chosen))
	for i, n := range chosen {
		found := must(client.Get(background, key(n), clientv3.WithKeysOnly(),
			clientv3.WithRange(key(n)+"!")))
		revisions[i] = found.Kvs[0].ModRevision
	}
	var sent sync.Map
	var acknowledged, delivered latencies
	var due sync.WaitGroup
	for n := 0; n < resources; n++ {
		watched := prefix(n)
		if *shared {
			watched = "/registry/"
		}
		if *shared || n == 0 {
			due.Add(len(chosen))
		}
		responses := connect().Watch(background, watched, clientv3.WithPrefix(),
			clientv3.WithPrevKV(), clientv3.WithProgressNotify())
		go func() {
			for response := range responses {
				for _, event := range must(response.Events, response.Err()) {
					start, _ := sent.Load(string(event.PrevKv.Key))
					delivered.addSince(start.(time.Time))
					due.Done()
				}
			}
		}()
	}
	time.AfterFunc(time.Duration(*seconds+60)*time.Second, func() { log.Fatal("events are missing") })
	inParallel(len(chosen), func(i int) {
		time.Sleep(time.Duration((1 + float64(i) / *rate) * float64(time.Second)))
		name, start := key(chosen[i]), time.Now()
		sent.Store(name, start)
		txn := client.Txn(background).If(clientv3.Compare(clientv3.ModRevision(name), "=", revisions[i]))
		if !must(txn.Then(clientv3.OpPut(name, value())).Else(clientv3.OpGet(name)).Commit()).Succeeded {
			log.Fatalf("%s has changed", name)
		}
		acknowledged.addSince(start)
	})
	due.Wait()
	return map[string]float64{"p50_us": acknowledged.microseconds(50),
		"p99_us": acknowledged.microseconds(99), "event_p99_us": delivered.microseconds(99)}
}

func main() {
	flag.Parse()
	if *endpoints == "" {
		log.Fatal("-endpoints is required")
	}
	rand.Seed(time.Now().UnixNano())
	bytes := make([]byte, 64<<20)
	rand.Read(bytes)
	noise = string(bytes)
	measure, found := map[string]func(*clientv3.Client) map[string]float64{
		"fill": closedLoop, "put": closedLoop, "get": closedLoop, "update": updates, "hot": hotKey,
		"kube-fill": fillPods, "kube-rows": kubeRows, "kube-lone": loneLatencies, "kube-mix": kubeMix,
	}[*mode]
	if !found {
		log.Fatalf("there is no mode %q", *mode)
	}
	must(os.Stdout.Write(must(json.Marshal(measure(connect())))))
}
