// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"
	"go.yaml.in/yaml/v3"

	"tandem/internal/base/textfile"
	"tandem/internal/image"
	"tandem/internal/image/internal/fileio"
)

const maxText = 1 << 20 // bytes of the Compose file, and of .env

// project is a Compose file that has been read.
type project struct {
	*types.Project
	file, dir string
	output    string // the absolute path of the new image, which is not copied into itself
	text, env []byte // of the file and of .env, as UTF-8
	top       *yaml.Node
	paths     []string // below dir, which the guest needs
	progress  image.Progress
	err       error // the first refusal
}

// read loads a project as the guest will see it, which is without this shell's variables.
func read(ctx context.Context, file string, progress image.Progress) (*project, error) {
	p := &project{file: file, dir: filepath.Dir(file), progress: progress}
	raw, err := fileio.ReadLimited(file, maxText)
	if err != nil {
		return nil, fmt.Errorf("--compose %s: %w: give the path of a Compose file", file, fileio.Why(err))
	}
	p.text = textfile.Text(raw)
	var document yaml.Node
	var values map[string]any // decoding also refuses aliases that loop or explode
	if err = yaml.Unmarshal(p.text, &document); err == nil {
		err = document.Decode(&values)
	}
	if err != nil {
		return nil, p.invalid(err)
	}
	if len(values) == 0 {
		return nil, p.invalid(errors.New("it is empty"))
	}
	p.top = document.Content[0]
	env, err := p.readEnv()
	if err != nil {
		return nil, fmt.Errorf("%s: %w: correct the file", filepath.Join(p.dir, ".env"), err)
	}
	if p.checkText(values, env); p.err != nil {
		return nil, p.err
	}
	logrus.SetOutput(io.Discard) // compose-go's warnings, of which checkText has the one that matters
	details := types.ConfigDetails{WorkingDir: p.dir, ConfigFiles: []types.ConfigFile{{Filename: file, Content: p.text}}, Environment: env}
	p.Project, err = loader.LoadWithContext(ctx, details, func(o *loader.Options) {
		o.SetProjectName(path.Base(guestDir), false)
		o.ResolvePaths, o.SkipResolveEnvironment = false, true
		o.Profiles = strings.Fields(strings.ReplaceAll(env["COMPOSE_PROFILES"], ",", " "))
	})
	if err != nil {
		return nil, p.invalid(err)
	}
	p.check()
	return p, p.err
}

func (p *project) invalid(err error) error {
	return fmt.Errorf("%s: %s: correct the file", p.file, strings.Join(strings.Fields(err.Error()), " "))
}

func (p *project) readEnv() (types.Mapping, error) {
	env := types.Mapping{"PWD": guestDir}
	raw, err := fileio.ReadLimited(filepath.Join(p.dir, ".env"), maxText)
	if errors.Is(err, os.ErrNotExist) {
		return env, nil
	}
	if err != nil {
		return nil, fileio.Why(err)
	}
	p.env = textfile.Text(raw)
	more, err := dotenv.UnmarshalBytesWithLookup(p.env, env.Resolve)
	return env.Merge(more), err
}

// at returns FILE:LINE of the value at a path of keys and indexes, or of the closest one above it.
func (p *project) at(keys ...string) string {
	n, line := p.top, p.top.Line
	for _, key := range keys {
		next, at := child(n, key)
		if next == nil {
			break
		}
		n, line = next, at
	}
	return fmt.Sprintf("%s:%d", p.file, line)
}

func child(n *yaml.Node, key string) (value *yaml.Node, line int) {
	switch n.Kind {
	case yaml.AliasNode:
		return child(n.Alias, key)
	case yaml.SequenceNode:
		if i, err := strconv.Atoi(key); err == nil && i >= 0 && i < len(n.Content) {
			return n.Content[i], n.Content[i].Line
		}
	case yaml.MappingNode:
		for i := 0; i+1 < len(n.Content); i += 2 {
			switch n.Content[i].Value {
			case key:
				return n.Content[i+1], n.Content[i].Line
			case "<<":
				value, line = child(n.Content[i+1], key)
			}
		}
	}
	return value, line
}
