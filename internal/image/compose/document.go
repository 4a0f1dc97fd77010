// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"go.yaml.in/yaml/v4"

	"tandem/internal/base/sandbox"
	"tandem/internal/base/textfile"
	"tandem/internal/image/origin"
)

// document is one Compose file.
type document struct {
	path, name  string // name is for people
	text        []byte // as UTF-8
	top         *yaml.Node
	values      object
	namesOthers bool // by include or extends
}

// documents are the main file, and those that override it.
type documents []*document

// readDocument reads the first of some files that exists.
func readDocument(ctx context.Context, from *origin.Machine, dir string, names []string, work *effort) (d *document, first error) {
	here, _ := os.Getwd()
	for _, name := range names {
		d = &document{path: from.Resolve(dir, name)}
		if d.name = strings.TrimPrefix(d.path, here+"/"); from.IsRemote() {
			d.name = origin.OneLine(from.Name + ":" + d.path)
		}
		raw, err := from.ReadFile(ctx, d.path)
		if err == nil {
			if err := tryDocument.Run(ctx, &work.parsing, raw); err != nil {
				return nil, d.invalid(err)
			}
			return d, d.parse(raw)
		}
		if err = fmt.Errorf("--compose %s: %w: give the path of a Compose file of at most 1 MiB", d.name, err); !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}

func (d *document) parse(raw []byte) error {
	d.text, d.top = append([]byte{}, textfile.Text(raw)...), &yaml.Node{} // for nil, compose-go would read the file itself
	for decoder := yaml.NewDecoder(bytes.NewReader(d.text)); ; {
		var node yaml.Node
		var values object // decoding also refuses aliases that loop or explode
		if err := decoder.Decode(&node); err == io.EOF {
			return nil
		} else if err = cmp.Or(err, node.Decode(&values)); err != nil {
			if bad, ok := errors.AsType[*yaml.LoadError](err); ok && bad.Mark.Line > 0 {
				last := bytes.Count(bytes.TrimRight(d.text, "\n"), []byte("\n")) + 1 // the library counts the end of the file as a further line
				err = fmt.Errorf("line %d: %s", min(bad.Mark.Line, last), bad.Message)
			}
			return d.invalid(err)
		}
		if d.values == nil {
			d.top, d.values = node.Content[0], values
		}
		d.namesOthers = d.namesOthers || values["include"] != nil
		for name := range peek(values, "services") {
			d.namesOthers = d.namesOthers || peek(values, "services", name, "extends")["file"] != nil
		}
	}
}

func (d *document) invalid(err error) error {
	if missing, ok := errors.AsType[*template.MissingRequiredError](err); ok {
		return fmt.Errorf("%s: the variable %s needs a value: set it in .env, beside the Compose file", d.name, missing.Variable)
	}
	if errors.Is(err, sandbox.ErrTooMuch) {
		return fmt.Errorf("%s: reading the project %w: look for include, extends, aliases or variables that repeat each other, and for very long lists or ranges of ports", d.name, err)
	}
	return fmt.Errorf("%s: %.600s: correct the file", d.name, origin.OneLine(err.Error()))
}

// at returns FILE:LINE of the value at a path of keys and indexes, or of the closest one above it.
func (list documents) at(keys ...string) string {
	where, best := list[0].name, 0
	for _, d := range slices.Backward(list) {
		for n, line, depth := d.top, 0, 1; n != nil && depth <= len(keys); depth++ {
			if n, line = child(n, keys[depth-1]); n != nil && depth > best {
				where, best = fmt.Sprintf("%s:%d", d.name, line), depth
			}
		}
	}
	return where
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

// object is a mapping of YAML.
type object = map[string]any

// peek returns the object at a path of keys, or nil.
func peek(o object, keys ...string) object {
	for _, key := range keys {
		o, _ = o[key].(object)
	}
	return o
}

// reach is peek, but makes the objects that are missing.
func reach(o object, keys ...string) object {
	for _, key := range keys {
		if peek(o, key) == nil {
			o[key] = object{}
		}
		o = peek(o, key)
	}
	return o
}

// element returns an object in a list, or an empty one.
func element(list any, i int) object {
	if list, _ := list.([]any); i < len(list) {
		if o, ok := list[i].(object); ok {
			return o
		}
	}
	return object{}
}

// replacement is a value that takes the place of an earlier document's, instead of being merged with it. A nil value removes the key.
type replacement struct{ value any }

func (r replacement) MarshalYAML() (any, error) {
	var n yaml.Node
	err := n.Encode(r.value)
	switch {
	case r.value == nil:
		n.Tag = "!reset"
	case n.Kind != yaml.ScalarNode:
		n.Tag = "!override"
	}
	return &n, err
}

// MarshalJSON is for comparisons.
func (r replacement) MarshalJSON() ([]byte, error) { return json.Marshal([]any{r.value}) }

// marshal writes a Compose file in which no value is taken for a variable.
func marshal(o object) (string, error) {
	var top yaml.Node
	var text strings.Builder
	if err := top.Encode(o); err != nil {
		return "", err
	}
	escape(&top)
	encoder := yaml.NewEncoder(&text)
	encoder.SetIndent(2)
	err := cmp.Or(encoder.Encode(&top), encoder.Close())
	return text.String(), err
}

func escape(n *yaml.Node) {
	n.Value = strings.ReplaceAll(n.Value, "$", "$$")
	for i, c := range n.Content {
		if n.Kind != yaml.MappingNode || i%2 == 1 {
			escape(c)
		}
	}
}
