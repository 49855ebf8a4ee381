// Kubernetes' objects, and the requests with which an API server reads and writes them.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"sync"
	"time"

	"go.etcd.io/etcd/clientv3"
)

const (
	objectsPerWorkload = 20
	listPageKeys       = 10000
	keysPerLease       = 1000
)

var templates = flag.String("templates", "", "the directory of kube_objects.py")

type resource struct {
	prefix   string
	template []byte
	// The bounds of the template's runs, and the start of the one that holds a write's time.
	runs  [][]int
	stamp int
}

func newResource(path, kind string) *resource {
	r := &resource{prefix: "/registry/" + path + "/", template: must(os.ReadFile(*templates + "/" + kind))}
	r.runs = regexp.MustCompile("j{8,}|q{8,}").FindAllIndex(r.template, -1)
	r.stamp = regexp.MustCompile("w{16}").FindIndex(r.template)[0]
	return r
}

func scramble(n int) uint64 {
	x := uint64(n+1) * 0x9e3779b97f4a7c15
	x = (x ^ x>>32) * 0x9e3779b97f4a7c15
	return x ^ x>>32
}

func (r *resource) key(n int) string {
	workload := scramble(n / objectsPerWorkload)
	return fmt.Sprintf("%sns%02d/%010x-%d", r.prefix, workload%50, workload>>24, n)
}

// The value carries the time from which its watch lag counts.
func (r *resource) value(n int, due time.Time) string {
	object := append([]byte(nil), r.template...)
	for _, run := range r.runs {
		seed := n
		if object[run[0]] == 'j' {
			seed /= objectsPerWorkload
		}
		random := noise[scramble(seed<<16+run[0])%uint64(len(noise)-len(object)):]
		for i := run[0]; i < run[1]; i++ {
			object[i] = "0123456789abcdef"[random[i]%16]
		}
	}
	copy(object[r.stamp:], fmt.Sprintf("%016x", due.UnixNano()))
	return string(object)
}

func (r *resource) dueTime(value []byte) time.Time {
	return time.Unix(0, must(strconv.ParseInt(string(value[r.stamp:][:16]), 16, 64)))
}

func (r *resource) put(n int, due time.Time, options ...clientv3.OpOption) clientv3.Op {
	return clientv3.OpPut(r.key(n), r.value(n, due), options...)
}

// Applies the operation if its key has that revision, and returns the new one.
func swap(client *clientv3.Client, op clientv3.Op, revision int64) (int64, error) {
	name := string(op.KeyBytes())
	txn := client.Txn(background).If(clientv3.Compare(clientv3.ModRevision(name), "=", revision)).Then(op)
	if revision != 0 {
		txn = txn.Else(clientv3.OpGet(name))
	}
	response, err := txn.Commit()
	if err != nil {
		return 0, err
	}
	if !response.Succeeded {
		return 0, fmt.Errorf("%s has changed", name)
	}
	return response.Header.Revision, nil
}

// Writes the objects from `first` up to `end`, and returns the revisions by number.
func (r *resource) fill(client *clientv3.Client, first, end int) []int64 {
	const writers = 16
	revisions := make([]int64, end)
	inParallel(writers, func(writer int) {
		for from := first + writer*objectsPerWorkload; from < end; from += writers * objectsPerWorkload {
			var puts []clientv3.Op
			for n := from; n < end && n < from+objectsPerWorkload; n++ {
				puts = append(puts, r.put(n, time.Now()))
			}
			revision := must(client.Txn(background).Then(puts...).Commit()).Header.Revision
			for i := range puts {
				revisions[from+i] = revision
			}
		}
	})
	return revisions
}

// Reads all pages at one revision, which is the present one if it is 0. Returns that revision.
func (r *resource) list(client *clientv3.Client, revision int64) (int64, error) {
	for start, left := r.prefix, int64(-1); left != 0; {
		page, err := client.Get(background, start, clientv3.WithRange(clientv3.GetPrefixRangeEnd(r.prefix)),
			clientv3.WithLimit(listPageKeys), clientv3.WithRev(revision))
		if err != nil {
			return 0, err
		}
		if left > 0 && page.Count != left {
			return 0, fmt.Errorf("a page of %s counts %d keys instead of %d", r.prefix, page.Count, left)
		}
		if revision == 0 {
			revision = page.Header.Revision
		}
		if left = page.Count - int64(len(page.Kvs)); left != 0 {
			start = string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		}
	}
	return revision, nil
}

func (r *resource) watch(ctx context.Context, client *clientv3.Client, after int64) clientv3.WatchChan {
	return client.Watch(ctx, r.prefix, clientv3.WithPrefix(), clientv3.WithRev(after+1),
		clientv3.WithPrevKV(), clientv3.WithProgressNotify())
}

// Hands out a lease of an hour for a minute, to a limited number of keys.
type leasePool struct {
	sync.Mutex
	id      clientv3.LeaseID
	keys    int
	granted time.Time
}

func (p *leasePool) create(client *clientv3.Client, r *resource, n int, due time.Time) (int64, error) {
	p.Lock()
	if p.keys == keysPerLease || time.Since(p.granted) > time.Minute {
		lease, err := client.Grant(background, 3600)
		if err != nil {
			p.Unlock()
			return 0, err
		}
		p.id, p.keys, p.granted = lease.ID, 0, time.Now()
	}
	p.keys++
	id := p.id
	p.Unlock()
	return swap(client, r.put(n, due, clientv3.WithLease(id)), 0)
}
