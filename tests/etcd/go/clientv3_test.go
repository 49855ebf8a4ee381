// Tests Go's clientv3 on the servers in ENDPOINTS. clients_test.py runs it.
package clients

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"golang.org/x/sync/errgroup"
)

const shards = 8

var endpoints = strings.Split(os.Getenv("ENDPOINTS"), ",")

// The timeout of `go test` bounds every call.
var ctx = context.Background()

// key returns a key in shard `number` modulo `shards`.
func key(number int) string { return fmt.Sprintf("k/%d", number%shards) }

// connect returns a client of one server.
func connect(t *testing.T, number int) *clientv3.Client {
	client, err := clientv3.NewFromURL(endpoints[number%len(endpoints)])
	require.NoError(t, err)
	t.Cleanup(func() { client.Close() })
	return client
}

func newSession(t *testing.T, number, ttlSeconds int) *concurrency.Session {
	session, err := concurrency.NewSession(connect(t, number), concurrency.WithTTL(ttlSeconds))
	require.NoError(t, err)
	return session
}

// contend calls `step` 30 times in each of six concurrent sessions.
func contend(t *testing.T, step func(session *concurrency.Session, worker, round int) error) {
	var group errgroup.Group
	for number := 0; number < 6; number++ {
		worker, session := number, newSession(t, number, 60)
		group.Go(func() (err error) {
			defer session.Close()
			for round := 0; round < 30 && err == nil; round++ {
				err = step(session, worker, round)
			}
			return err
		})
	}
	require.NoError(t, group.Wait())
}

func TestMutex(t *testing.T) {
	var holders atomic.Int32
	contend(t, func(session *concurrency.Session, _, round int) error {
		mutex := concurrency.NewMutex(session, "k/3/mutex")
		if err := mutex.Lock(ctx); err != nil {
			return err
		}
		assert.EqualValues(t, 1, holders.Add(1))
		put := clientv3.OpPut(key(round)+"/fenced", "")
		response, err := session.Client().Txn(ctx).If(mutex.IsOwner()).Then(put).Commit()
		holders.Add(-1)
		if err != nil {
			return err
		}
		assert.True(t, response.Succeeded)
		return mutex.Unlock(ctx)
	})
}

func TestElection(t *testing.T) {
	const name = "k/5/election"
	session := newSession(t, 0, 3)
	first := concurrency.NewElection(session, name)
	second := concurrency.NewElection(newSession(t, 1, 60), name)
	observing, cancel := context.WithCancel(ctx)
	defer cancel()
	leaders := concurrency.NewElection(newSession(t, 2, 60), name).Observe(observing)
	observe := func(value string) { require.Equal(t, value, string((<-leaders).Kvs[0].Value)) }

	require.NoError(t, first.Campaign(ctx, "first"))
	observe("first")
	elected := make(chan error, 1)
	go func() { elected <- second.Campaign(ctx, "second") }()
	require.NoError(t, first.Proclaim(ctx, "changed"))
	observe("changed")
	require.Empty(t, elected)

	session.Orphan()
	require.NoError(t, <-elected)
	observe("second")
	require.Equal(t, concurrency.ErrElectionNotLeader, first.Proclaim(ctx, "deposed"))
	require.NoError(t, second.Resign(ctx))
	_, err := first.Leader(ctx)
	require.Equal(t, concurrency.ErrElectionNoLeader, err)
}

func TestBank(t *testing.T) {
	balance := func(stm concurrency.STM, account int) int {
		value, _ := strconv.Atoi(stm.Get(key(account))) // A missing account holds 0.
		return value
	}
	var expected [shards]atomic.Int64
	contend(t, func(session *concurrency.Session, worker, amount int) error {
		from, to := amount%shards, (amount+worker+1)%shards
		expected[from].Add(int64(-amount))
		expected[to].Add(int64(amount))
		_, err := concurrency.NewSTM(session.Client(), func(stm concurrency.STM) error {
			if worker == 0 {
				total := 0
				for account := range expected {
					total += balance(stm, account)
				}
				assert.Zero(t, total, "every attempt reads one snapshot")
			}
			stm.Put(key(from), strconv.Itoa(balance(stm, from)-amount))
			stm.Put(key(to), strconv.Itoa(balance(stm, to)+amount))
			return nil
		})
		return err
	})
	_, err := concurrency.NewSTM(connect(t, 0), func(stm concurrency.STM) error {
		for account := range expected {
			assert.EqualValues(t, expected[account].Load(), balance(stm, account))
		}
		return nil
	})
	require.NoError(t, err)
}

// createOnce creates two keys in one revision. The condition makes its retries safe.
func createOnce(client *clientv3.Client, first, second string) (err error) {
	for deadline := time.Now().Add(30 * time.Second); time.Now().Before(deadline); {
		_, err = client.Txn(ctx).If(clientv3.Compare(clientv3.Version(first), "=", 0)).
			Then(clientv3.OpPut(first, ""), clientv3.OpPut(second, "")).Commit()
		if err == nil {
			break
		}
	}
	return err
}

// This test comes last, because it kills the server VICTIM_PID if that is set.
func TestWatchesAndSessionsSurviveAKilledServer(t *testing.T) {
	var watches []clientv3.WatchChan
	var sessions []*concurrency.Session
	for number := range endpoints {
		session := newSession(t, number, 10)
		watch := session.Client().Watch(clientv3.WithRequireLeader(ctx), "k/",
			clientv3.WithPrefix(), clientv3.WithCreatedNotify())
		require.True(t, (<-watch).Created)
		// The stream stays on its server until that fails.
		session.Client().SetEndpoints(endpoints...)
		watches, sessions = append(watches, watch), append(sessions, session)
	}

	var written []string
	for number := 0; number < 400; number++ {
		if pid, _ := strconv.Atoi(os.Getenv("VICTIM_PID")); pid > 0 && number == 200 {
			require.NoError(t, syscall.Kill(pid, syscall.SIGKILL))
		}
		first := fmt.Sprint(key(number%4), "/", number)
		second := fmt.Sprint(key(number%4+4), "/", number)
		require.NoError(t, createOnce(sessions[0].Client(), first, second))
		written = append(written, first, second)
	}

	for number, watch := range watches {
		var seen []string
		for len(seen) < len(written) {
			response, open := <-watch
			require.True(t, open)
			require.NoError(t, response.Err())
			require.Zero(t, len(response.Events)%2, "a revision arrives whole")
			for _, event := range response.Events {
				seen = append(seen, string(event.Kv.Key))
			}
		}
		require.Equal(t, written, seen)
		require.NoError(t, sessions[number].Close(), "the lease still exists")
	}
}
