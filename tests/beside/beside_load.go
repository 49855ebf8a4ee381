// Runs every workload of `./dev beside-etcd` against a server of the etcd API, through etcd's Go
// client. It prints "ready", measures until its input ends, and prints one JSON object.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
)

const (
	clientsPerNode = 3
	requestTimeout = 5 * time.Second
	pause          = 40 * time.Millisecond
	leaseSeconds   = 5
)

var (
	measured   = flag.String("measured", "", "HOST:PORT,... of the nodes whose clients count")
	others     = flag.String("others", "", "HOST:PORT,... of the nodes that will fail")
	background = context.Background()
)

// The figures of one workload. Its gap is the longest time in which no measured client succeeded.
type figures struct {
	Requests     int     `json:"requests"`
	Errors       int     `json:"errors"`
	GapSeconds   float64 `json:"gap"`
	LostLeases   int     `json:"lost_leases"`
	EndedWatches int     `json:"ended_watches"`
	FirstError   string  `json:"first_error"`
	lastSuccess  time.Time
}

// It guards all figures.
var mutex sync.Mutex

type worker struct {
	*clientv3.Client
	name    string
	number  int
	figures *figures
	// Failures until then belong to the last error, so a server gains nothing by failing slowly.
	retryingUntil time.Time
}

func (w *worker) update(change func(*figures)) {
	mutex.Lock()
	defer mutex.Unlock()
	change(w.figures)
}

func (f *figures) endGap() {
	if gap := time.Since(f.lastSuccess).Seconds(); gap > f.GapSeconds {
		f.GapSeconds = gap
	}
	f.lastSuccess = time.Now()
}

func (w *worker) succeed() { w.update(func(f *figures) { f.Requests++; f.endGap() }) }

func try(request func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(background, requestTimeout)
	defer cancel()
	return request(ctx)
}

// Sends a request, and counts its error.
func (w *worker) do(request func(context.Context) error) error {
	start := time.Now()
	err := try(request)
	if err != nil && start.After(w.retryingUntil) {
		w.retryingUntil = start.Add(requestTimeout)
		w.update(func(f *figures) {
			if f.Errors++; f.FirstError == "" {
				f.FirstError = err.Error()
			}
		})
	}
	return err
}

func (w *worker) repeat(request func(context.Context) error) {
	for ; ; time.Sleep(pause/2 + time.Duration(rand.Int63n(int64(pause)))) {
		if w.do(request) == nil {
			w.succeed()
		}
	}
}

// The first grants hold it, so that no fault is injected before they have ended.
var settingUp sync.RWMutex

// Holds a lease as Patroni does, and replaces it if it is lost.
func (w *worker) holdLease() func() clientv3.LeaseID {
	settingUp.RLock()
	defer settingUp.RUnlock()
	var id atomic.Int64
	grant := func(ctx context.Context) error {
		granted, err := w.Grant(ctx, leaseSeconds)
		if err == nil {
			id.Store(int64(granted.ID))
		}
		return err
	}
	if err := try(grant); err != nil {
		log.Fatal(err)
	}
	current := func() clientv3.LeaseID { return clientv3.LeaseID(id.Load()) }
	go func() {
		for ; ; time.Sleep(time.Second) {
			ctx, cancel := context.WithTimeout(background, time.Second)
			_, err := w.KeepAliveOnce(ctx, current())
			cancel()
			if errors.Is(err, rpctypes.ErrLeaseNotFound) && try(grant) == nil {
				w.update(func(f *figures) { f.LostLeases++ })
			}
		}
	}()
	return current
}

func hotKey(w *worker) {
	var revision int64
	w.repeat(func(ctx context.Context) error {
		response, err := w.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision("hot"), "=", revision)).
			Then(clientv3.OpPut("hot", w.name), clientv3.OpGet("hot")).Else(clientv3.OpGet("hot")).Commit()
		if err == nil {
			revision = response.Responses[len(response.Responses)-1].GetResponseRange().Kvs[0].ModRevision
		}
		return err
	})
}

func leasedKeys(w *worker) {
	lease := w.holdLease()
	w.repeat(func(ctx context.Context) error {
		key := fmt.Sprintf("%c/leased/%d", "az"[rand.Intn(2)], rand.Intn(8))
		_, err := w.Put(ctx, key, w.name, clientv3.WithLease(lease()))
		return err
	})
}

// The two keys must always be equal. With --split they lie in different shards.
func transactions(w *worker) {
	w.repeat(func(ctx context.Context) error {
		left := fmt.Sprint("a/pair/", rand.Intn(4))
		right := "z" + left[1:]
		value := fmt.Sprint(rand.Int())
		response, err := w.Txn(ctx).If(clientv3.Compare(clientv3.Version(left), ">", -1)).
			Then(clientv3.OpGet(left), clientv3.OpGet(right),
				clientv3.OpPut(left, value), clientv3.OpPut(right, value)).Commit()
		if err != nil {
			return err
		}
		a, z := response.Responses[0].GetResponseRange().Kvs, response.Responses[1].GetResponseRange().Kvs
		if len(a) != len(z) || (len(a) > 0 && string(a[0].Value) != string(z[0].Value)) {
			log.Fatalf("%v differs from %v", a, z)
		}
		return nil
	})
}

// Each lock has one contender on each measured node. A holder on a failed node would keep it.
func locks(w *worker) {
	lease := w.holdLease()
	var session *concurrency.Session
	w.repeat(func(ctx context.Context) (err error) {
		if session == nil || session.Lease() != lease() {
			if session, err = concurrency.NewSession(w.Client, concurrency.WithLease(lease())); err != nil {
				return err
			}
			session.Orphan()
		}
		lock := concurrency.NewMutex(session, fmt.Sprint("lock", w.number))
		if err = lock.Lock(ctx); err != nil {
			return err
		}
		return lock.Unlock(ctx)
	})
}

func lists(w *worker) {
	w.repeat(func(ctx context.Context) error {
		_, err := w.Get(ctx, "a", clientv3.WithFromKey())
		return err
	})
}

// Watches all keys as Kubernetes does. The other workloads make the events.
func watches(w *worker) {
	for next := int64(0); ; time.Sleep(pause) {
		ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(background))
		served := false
		for response := range w.Watch(ctx, "a", clientv3.WithFromKey(), clientv3.WithRev(next)) {
			for _, event := range response.Events {
				if event.Kv.ModRevision < next-1 {
					log.Fatalf("revision %d came after %d", event.Kv.ModRevision, next-1)
				}
				next, served = event.Kv.ModRevision+1, true
				w.succeed()
			}
		}
		cancel()
		if served {
			w.update(func(f *figures) { f.EndedWatches++ })
		}
	}
}

func main() {
	flag.Parse()
	workloads := map[string]func(*worker){"hot key": hotKey, "leased keys": leasedKeys,
		"transactions": transactions, "locks": locks, "lists": lists, "watches": watches}
	results := map[string]*figures{}
	for name, run := range workloads {
		results[name] = &figures{}
		for _, endpoint := range strings.Split(strings.Trim(*measured+","+*others, ","), ",") {
			into := results[name]
			if !strings.Contains(*measured+",", endpoint+",") {
				if name == "locks" {
					continue
				}
				into = &figures{}
			}
			client, err := clientv3.New(clientv3.Config{Endpoints: []string{endpoint}})
			if err != nil {
				log.Fatal(err)
			}
			for n := 0; n < clientsPerNode; n++ {
				go run(&worker{Client: client, name: fmt.Sprint(endpoint, "/", n), number: n, figures: into})
			}
		}
	}
	time.Sleep(2 * time.Second)
	settingUp.Lock()
	settingUp.Unlock()
	mutex.Lock()
	for _, one := range results {
		*one = figures{lastSuccess: time.Now()}
	}
	mutex.Unlock()
	fmt.Println("ready")
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		log.Fatal(err)
	}
	mutex.Lock()
	for _, one := range results {
		one.endGap()
	}
	if err := json.NewEncoder(os.Stdout).Encode(results); err != nil {
		log.Fatal(err)
	}
}
