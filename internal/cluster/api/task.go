// SPDX-License-Identifier: Apache-2.0

package api

import (
	"cmp"
	"context"
	"net/http"
	"regexp"

	"tandem/client"
)

// taskHeaders are the headers of a request and of its answer, in which each names its task.
type taskHeaders struct{ request, answer http.Header }

type taskKey struct{}

func withTaskHeaders(w http.ResponseWriter, r *http.Request) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), taskKey{}, taskHeaders{r.Header, w.Header()}))
}

var taskID = regexp.MustCompile(`^[a-z0-9][a-z0-9-]{7,35}$`)

// TaskID returns the ID for the task that a request begins: the one that its client has chosen, or a new one.
func TaskID(ctx context.Context) (string, error) {
	h, _ := ctx.Value(taskKey{}).(taskHeaders)
	id := cmp.Or(h.request.Get(client.TaskHeader), client.NewTaskID())
	if !taskID.MatchString(id) {
		return "", Refuse("the header %s is %.40q: give 8 to 36 lower-case letters, digits and '-', or leave it out", client.TaskHeader, id)
	}
	return id, nil
}

// NameTask tells the client which task does what it has asked for.
func NameTask(ctx context.Context, id string) {
	if h, asked := ctx.Value(taskKey{}).(taskHeaders); asked {
		h.answer.Set(client.TaskHeader, id)
	}
}

// WithoutTask returns a context for an additional task of a request. Such a task gets a new ID, which the client is not told.
func WithoutTask(ctx context.Context) context.Context { return context.WithValue(ctx, taskKey{}, nil) }
