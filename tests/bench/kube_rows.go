// The requests that hurt a large Kubernetes cluster, one kind at a time.
package main

import (
	"context"
	"flag"
	"log"
	"math"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
)

var row = flag.String("row", "", "the only figure of the rows, for a profile; as in updates_per_s")

func fillPods(client *clientv3.Client) map[string]float64 {
	newResource("pods", "small-pod").fill(client, *first, *keys)
	return map[string]float64{}
}

func medianMilliseconds(times int, work func()) float64 {
	var took latencies
	for i := 0; i < times; i++ {
		start := time.Now()
		work()
		took.addSince(start)
	}
	return took.microseconds(50) / 1000
}

func presentRevision(client *clientv3.Client) int64 {
	return must(client.Get(background, "/registry")).Header.Revision
}

// Writes in a closed loop. The time ends when a watcher has had all events.
func watchedRate(client *clientv3.Client, r *resource, write func(worker, round int)) float64 {
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	responses := r.watch(ctx, connect(), presentRevision(client))
	var written, seen atomic.Int64
	go func() {
		for response := range responses {
			seen.Add(int64(len(response.Events)))
		}
	}()
	begun := time.Now()
	inParallel(*workers, func(worker int) {
		for round := 0; time.Since(begun).Seconds() < *seconds; round++ {
			write(worker, round)
			written.Add(1)
		}
	})
	for ; seen.Load() != written.Load(); time.Sleep(time.Millisecond) {
		if time.Since(begun).Seconds() > *seconds+60 {
			log.Fatalf("%d writes had %d events", written.Load(), seen.Load())
		}
	}
	return float64(written.Load()) / time.Since(begun).Seconds()
}

func kubeRows(client *clientv3.Client) map[string]float64 {
	pods, events := newResource("pods", "small-pod"), newResource("events", "event")
	revisions := map[string]*int64{}
	read := func(option clientv3.OpOption) func() {
		return func() {
			response := must(client.Get(background, pods.prefix, clientv3.WithPrefix(), option))
			if response.Count != int64(*keys) {
				log.Fatalf("the count is %d", response.Count)
			}
			for _, one := range response.Kvs {
				revisions[string(one.Key)] = &one.ModRevision
			}
		}
	}
	update := func(n int) {
		revision := revisions[pods.key(n)]
		*revision = must(swap(client, pods.put(n, time.Now()), *revision))
	}
	var leases leasePool
	firstEvent := int(time.Now().UnixMicro() % (1 << 40))
	results := map[string]float64{}
	measure := func(name string, figure func() float64) {
		// The row of the keys reads the revisions that updates need.
		if *row == "" || *row == name || name == "keys_ms" {
			results[name] = figure()
		}
	}
	measure("count_ms", func() float64 { return medianMilliseconds(7, read(clientv3.WithCountOnly())) })
	measure("page_ms", func() float64 { return medianMilliseconds(7, read(clientv3.WithLimit(500))) })
	measure("keys_ms", func() float64 { return medianMilliseconds(1, read(clientv3.WithKeysOnly())) })
	measure("list_ms", func() float64 { return medianMilliseconds(1, func() { must(pods.list(client, 0)) }) })
	measure("creations_per_s", func() float64 {
		return watchedRate(client, events, func(worker, round int) {
			must(leases.create(client, events, firstEvent+round**workers+worker, time.Now()))
		})
	})
	measure("updates_per_s", func() float64 {
		return watchedRate(client, pods, func(worker, round int) {
			each := *keys / *workers
			update(worker*each + int(scramble(firstEvent+round)%uint64(each)))
		})
	})
	measure("update_p99_ms", func() float64 { return p99DuringLists(pods, update) })
	return results
}

// The lists go on until the program ends.
func p99DuringLists(pods *resource, update func(n int)) float64 {
	go func(lister *clientv3.Client) {
		for {
			must(pods.list(lister, 0))
		}
	}(connect())
	var took latencies
	for n, begun := 0, time.Now(); time.Since(begun).Seconds() < *seconds; n++ {
		start := time.Now()
		update(n % *keys)
		took.addSince(start)
	}
	return took.microseconds(99) / 1000
}

// The latencies of lone requests, through the node for which each is largest.
func loneLatencies(all *clientv3.Client) map[string]float64 {
	pods, events := newResource("pods", "small-pod"), newResource("events", "event")
	revision := pods.fill(all, 0, 1)[0]
	var leases leasePool
	results := map[string]float64{}
	for _, endpoint := range strings.Split(*endpoints, ",") {
		client := must(clientv3.New(clientv3.Config{Endpoints: []string{endpoint}}))
		for name, request := range map[string]func(){
			"get":    func() { must(client.Get(background, pods.key(0))) },
			"update": func() { revision = must(swap(client, pods.put(0, time.Now()), revision)) },
			"leased creation": func() {
				must(leases.create(client, events, int(time.Now().UnixMicro()), time.Now()))
			},
		} {
			results[name] = math.Max(results[name], medianMilliseconds(7, request))
		}
	}
	return results
}
