// The traffic of a whole Kubernetes cluster, in an open loop. docs/kubernetes-speed.md describes it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	// A store that is this far behind has missed its objectives, and the run ends.
	tasksMax   = 20000
	listMax    = 30 * time.Second
	podUpdates = 6
	podStep    = 100 * time.Millisecond
)

var (
	kubeNodes = flag.Int("nodes", 1000, "the number of Kubernetes nodes")
	podsMax   = flag.Float64("pods", 1e6, "the most pods of the mix")
	traffic   = flag.String("traffic", "", "the only traffic of the mix: heartbeats, churn or lists")
)

func sends(kind string) bool { return *traffic == "" || *traffic == kind }

type object struct {
	sync.Mutex
	generation int
	revision   int64
}

// A resource that the API servers cache.
type cached struct {
	*resource
	objects []object
	// For each server.
	caches []watchCache
}

// An API server has one client for each resource.
type watchCache struct {
	client   *clientv3.Client
	revision atomic.Int64
	starting atomic.Bool
	stop     context.CancelFunc
}

type mix struct {
	begun                time.Time
	objects, lists, lags latencies
	tasks                sync.WaitGroup
	running              atomic.Int64
	// A channel for each list that has begun, which is closed at its end.
	listed sync.Map
	// It gets the first error, or nil at the end.
	ended chan error
}

func (m *mix) check(revision int64, err error) int64 {
	if err != nil {
		m.ended <- err
		select {}
	}
	return revision
}

// Starts tasks at a fixed rate, whether or not the earlier ones have ended.
func (m *mix) every(rate float64, task func(i int, due time.Time)) {
	m.tasks.Add(1)
	go func() {
		defer m.tasks.Done()
		for i := 0; float64(i)+0.5 < rate**seconds; i++ {
			due := m.begun.Add(time.Duration((float64(i) + 0.5) / rate * float64(time.Second)))
			time.Sleep(time.Until(due))
			if m.running.Add(1) > tasksMax {
				m.check(0, errors.New("too many requests are waiting"))
			}
			m.tasks.Add(1)
			go func(i int) {
				task(i, due)
				m.running.Add(-1)
				m.tasks.Done()
			}(i)
		}
	}()
}

func (c *cached) cache(i int) *watchCache { return &c.caches[i%len(c.caches)] }

// The lag of the events that it has missed counts from the watch's start.
func (m *mix) follow(c *cached, cache *watchCache, after int64) {
	ctx, cancel := context.WithCancel(background)
	cache.stop = cancel
	cache.revision.Store(after)
	started, responses := time.Now(), c.watch(ctx, cache.client, after)
	go func() {
		for response := range responses {
			if ctx.Err() != nil {
				return
			}
			m.check(0, response.Err())
			if response.IsProgressNotify() {
				cache.revision.Store(response.Header.Revision)
			}
			for _, event := range response.Events {
				cache.revision.Store(event.Kv.ModRevision)
				if event.Type == clientv3.EventTypeDelete {
					continue
				}
				if due := c.dueTime(event.Kv.Value); due.After(started) {
					m.lags.addSince(due)
				} else {
					m.lags.addSince(started)
				}
			}
		}
	}()
}

// A consistent list: it waits until the cache has the present revision, and returns that.
func (m *mix) awaitCache(c *cached, cache *watchCache, due time.Time) int64 {
	response, err := cache.client.Get(background, c.prefix, clientv3.WithLimit(1))
	m.check(0, err)
	for cache.revision.Load() < response.Header.Revision && !cache.starting.Load() {
		m.check(0, cache.client.RequestProgress(background))
		time.Sleep(100 * time.Millisecond)
	}
	m.lags.addSince(due)
	return response.Header.Revision
}

func (m *mix) awaitCaches(all []*cached) {
	for _, c := range all {
		inParallel(len(c.caches), func(i int) { m.awaitCache(c, c.cache(i), time.Now()) })
	}
}

// An API server compacts to a revision of five minutes before, which no reader needs any more.
func (m *mix) compact(client *clientv3.Client, all []*cached) {
	response, err := client.Get(background, "/registry")
	m.check(0, err)
	m.listed.Range(func(ended, _ any) bool {
		<-ended.(chan bool)
		return true
	})
	m.awaitCaches(all)
	_, err = client.Compact(background, response.Header.Revision)
	m.check(0, err)
}

func (m *mix) update(c *cached, i int, due time.Time) {
	n := i % len(c.objects)
	one := &c.objects[n]
	one.Lock()
	defer one.Unlock()
	one.revision = m.check(swap(c.cache(i).client, c.put(n, due), one.revision))
	m.objects.addSince(due)
}

// Deletes a pod, creates its successor, and updates that. Every other write follows a get.
func (m *mix) replacePod(pods *cached, i int, due time.Time) {
	slot, client := i%len(pods.objects), pods.cache(i).client
	one := &pods.objects[slot]
	one.Lock()
	defer one.Unlock()
	for step := 0; step < 2+podUpdates; step++ {
		n := slot + one.generation*len(pods.objects)
		time.Sleep(time.Until(due))
		if step%2 == 0 {
			_, err := client.Get(background, pods.key(n))
			m.check(0, err)
			m.objects.addSince(due)
			due = time.Now()
		}
		if step == 0 {
			m.check(swap(client, clientv3.OpDelete(pods.key(n)), one.revision))
			one.generation, one.revision = one.generation+1, 0
		} else {
			one.revision = m.check(swap(client, pods.put(n, due), one.revision))
		}
		m.objects.addSince(due)
		due = time.Now().Add(podStep)
	}
}

// One API server starts again. Each checks its caches, at the revisions that they have reached.
func (m *mix) scheduleLists(c *cached) {
	m.every(float64(1+len(c.caches)) / *seconds, func(i int, due time.Time) {
		ended := make(chan bool)
		m.listed.Store(ended, nil)
		defer close(ended)
		if cache := c.cache(i); i == 0 {
			cache.starting.Store(true)
			cache.stop()
			m.follow(c, cache, m.check(c.list(cache.client, 0)))
			cache.starting.Store(false)
		} else {
			m.check(c.list(cache.client, m.awaitCache(c, cache, due)))
		}
		m.lists.addSince(due)
	})
	m.every(1, func(i int, due time.Time) { m.awaitCache(c, c.cache(i), due) })
}

func (m *mix) load(path, kind string, count, servers int) *cached {
	c := &cached{newResource(path, kind), make([]object, count), make([]watchCache, servers)}
	for i := range c.caches {
		c.caches[i].client = connect()
	}
	for n, revision := range c.fill(c.cache(0).client, 0, count) {
		c.objects[n].revision = revision
	}
	for i := range c.caches {
		m.follow(c, c.cache(i), presentRevision(c.cache(i).client))
	}
	return c
}

func kubeMix(client *clientv3.Client) map[string]float64 {
	n := float64(*kubeNodes)
	churn := math.Min(1000, math.Max(math.Min(n/50, 100), n/100))
	servers := int(math.Min(10, 3+3*n/100000))
	m := &mix{ended: make(chan error)}
	pods := m.load("pods", "pod", int(math.Min(30*n, *podsMax)), servers)
	nodes := m.load("minions", "node", *kubeNodes, servers)
	heartbeats := m.load("leases", "lease", *kubeNodes, servers)
	events, leases := newResource("events", "event"), make([]leasePool, servers)
	all := []*cached{pods, nodes, heartbeats}

	m.begun = time.Now()
	if sends("heartbeats") {
		m.every(n/10, func(i int, due time.Time) { m.update(heartbeats, i, due) })
		m.every(n/300, func(i int, due time.Time) { m.update(nodes, i, due) })
	}
	if !sends("churn") {
		churn = 0
	}
	m.every(churn, func(i int, due time.Time) { m.replacePod(pods, i, due) })
	m.every(5*churn, func(i int, due time.Time) {
		m.check(leases[i%servers].create(client, events, i, due))
		m.objects.addSince(due)
	})
	m.every(float64(servers)/60, func(_ int, due time.Time) {
		_, err := client.Get(background, events.prefix, clientv3.WithPrefix(), clientv3.WithCountOnly())
		m.check(0, err)
		m.lists.addSince(due)
	})
	for _, c := range all {
		if sends("lists") {
			m.scheduleLists(c)
		}
	}
	m.every(1 / *seconds, func(int, time.Time) { m.compact(client, all) })
	go func() {
		m.tasks.Wait()
		m.awaitCaches(all)
		m.ended <- nil
	}()
	time.AfterFunc(time.Duration(*seconds)*time.Second+listMax, func() {
		m.ended <- fmt.Errorf("requests or events are still missing %v after the end", listMax)
	})
	if err := <-m.ended; err != nil {
		log.Print(err)
		return map[string]float64{"failed_after_s": time.Since(m.begun).Seconds()}
	}
	if *traffic != "" {
		return map[string]float64{"begun_at": float64(m.begun.UnixMilli()) / 1000}
	}
	return map[string]float64{"begun_at": float64(m.begun.UnixMilli()) / 1000,
		"object_ms": m.objects.microseconds(99) / 1000,
		"list_ms":   m.lists.microseconds(99) / 1000, "lag_ms": m.lags.microseconds(99) / 1000}
}
