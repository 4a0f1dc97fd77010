// SPDX-License-Identifier: Apache-2.0

package etcd

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"tandem/internal/cluster/registry"
)

const (
	tasksKey = root + "tasks/"
	endedKey = root + "ended-tasks/" // these are not part of Load
)

func decodeTask(kv *mvccpb.KeyValue) (t registry.Task, err error) {
	t.Revision = kv.ModRevision
	err = json.Unmarshal(kv.Value, &t)
	return t, err
}

// Tasks returns all tasks, including those that have ended.
func (c *Client) Tasks(ctx context.Context) ([]registry.Task, error) {
	return c.readTasks(ctx, "", clientv3.WithPrefix())
}

// Task returns the task with an ID, whether it has ended or not.
func (c *Client) Task(ctx context.Context, id string) (t registry.Task, found bool, err error) {
	list, err := c.readTasks(ctx, id)
	if len(list) == 0 {
		return t, false, err
	}
	return list[0], true, nil
}

func (c *Client) readTasks(ctx context.Context, id string, how ...clientv3.OpOption) (list []registry.Task, err error) {
	ranges, err := c.get(ctx, clientv3.OpGet(tasksKey+id, how...), clientv3.OpGet(endedKey+id, how...))
	if err != nil {
		return nil, err
	}
	for _, kv := range slices.Concat(ranges...) {
		t, err := decodeTask(kv)
		if err != nil {
			return nil, fmt.Errorf("etcd: record %s is damaged: %w", kv.Key, err)
		}
		list = append(list, t)
	}
	return list, nil
}

// AddTask stores a new task, unless another task was added since s was read. So the caller's check of the locks has missed no task.
func (c *Client) AddTask(ctx context.Context, s *registry.Snapshot, t registry.Task) error {
	noNewer := clientv3.Compare(clientv3.CreateRevision(tasksKey), "<", s.Revision+1).WithPrefix()
	return c.writeIf(ctx, noNewer, clientv3.OpPut(tasksKey+t.ID, encode(t)))
}

// SaveTask stores a task, unless its record has changed since it was read.
func (c *Client) SaveTask(ctx context.Context, t registry.Task) error {
	key := tasksKey + t.ID
	if t.Over() {
		return c.writeIf(ctx, unchanged(key, t.Revision), clientv3.OpDelete(key), clientv3.OpPut(endedKey+t.ID, encode(t.Task)))
	}
	put, err := c.putKeeping(ctx, key, t)
	if err != nil {
		return err
	}
	return c.writeIf(ctx, unchanged(key, t.Revision), put)
}

// DropTask forgets a task.
func (c *Client) DropTask(ctx context.Context, id string) error {
	return c.writeIf(ctx, c.ours(), clientv3.OpDelete(tasksKey+id), clientv3.OpDelete(endedKey+id))
}
