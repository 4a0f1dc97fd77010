// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/compose-spec/compose-go/v2/cli"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"

	"tandem/internal/image"
	"tandem/internal/image/origin"
)

// project is a Compose project that has been read. Its paths are as they are written.
type project struct {
	*types.Project
	from         *origin.Machine
	dir, realDir string // there; realDir is without symbolic links
	documents
	env    environment
	effort effort

	input types.ConfigDetails // from which it was parsed
	how   invocation
	kept  string          // a further document, with what the containers have and the files don't say
	off   map[string]bool // the services that the guest does not start

	model   object // the documents merged into one, with the values of the variables
	merged  bool   // the guest gets the model, because the documents would not work there
	changes object // for the guest's override file
	cpus    int    // that the guest needs, if more than one
	hasSSH  bool   // a container takes port 22

	rows     []string // of the plan, besides the images and the data
	progress image.Progress
	err      error // the first refusal
}

// invocation is how Compose was called. What is empty has Compose's default.
type invocation struct {
	name                      string
	files, envFiles, services []string
}

// locate finds the project's directory. file is empty if name is that directory.
func (p *project) locate(ctx context.Context, name string) (file string, err error) {
	info, err := p.from.Stat(ctx, name, path.Dir(name))
	switch {
	case err != nil:
		return "", err
	case !info[0].Exists():
		return "", syscall.ENOENT
	case info[0].Type.IsDir():
		p.dir, p.realDir = name, info[0].Real
		return "", nil
	}
	p.dir, p.realDir = path.Dir(name), info[1].Real
	return name, nil
}

// checkFilesExist explains why a file that the containers name is needed. The user has not given its path.
func (p *project) checkFilesExist(ctx context.Context, how invocation) error {
	for _, file := range how.files {
		file = p.from.Resolve(p.dir, file)
		if info, err := p.from.Stat(ctx, file); err == nil && !info[0].Exists() {
			p.refuse(p.from.Name, "the containers of %s were started from %s, which is gone: put that file back, because the guest needs it too", how.name, file)
		}
	}
	return p.err
}

func (p *project) load(ctx context.Context, file string, how invocation) error {
	logrus.SetOutput(io.Discard) // compose-go's warnings, of which checkVariables has the one that matters
	if err := p.env.read(ctx, p.from, p.dir, how.envFiles, &p.effort); err != nil {
		return err
	}
	if err := p.readDocuments(ctx, file, how.files); err != nil {
		return err
	}
	how.name = cmp.Or(how.name, p.env.get("COMPOSE_PROJECT_NAME"))
	details := types.ConfigDetails{WorkingDir: p.dir, Environment: p.env.all()}
	for _, d := range p.documents {
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: d.path, Content: d.text})
		p.merged = p.merged || d.namesOthers
	}
	if p.merged && p.from.IsRemote() {
		text, err := p.mergeRemotely(ctx, how)
		if err != nil {
			return err
		}
		details.ConfigFiles = []types.ConfigFile{{Filename: p.documents[0].path, Content: text}}
	}
	if err := p.parse(ctx, details, how); err != nil {
		return p.documents[0].invalid(err)
	}
	p.input, p.how = details, how
	return nil
}

// override reads the project again, with one more document.
func (p *project) override(ctx context.Context, document object) (err error) {
	if len(document) == 0 {
		return nil
	}
	if p.kept, err = marshal(document); err == nil {
		p.input.ConfigFiles = append(p.input.ConfigFiles, types.ConfigFile{Filename: path.Join(p.dir, "containers"), Content: []byte(p.kept)})
		err = p.parse(ctx, p.input, p.how)
	}
	if err != nil {
		return fmt.Errorf("%s: the containers differ from the files in a way that Compose refuses (%.600s): run docker compose up there first", p.at(), origin.OneLine(err.Error()))
	}
	return nil
}

func (p *project) parse(ctx context.Context, details types.ConfigDetails, how invocation) (err error) {
	defer func() {
		if r := recover(); r != nil { // compose-go takes some types for granted before it has validated them
			err = fmt.Errorf("a value has the wrong type (%v)", r)
		}
	}()
	l := loading{Details: details, Name: cmp.Or(how.name, loader.NormalizeProjectName(path.Base(p.dir)), "compose"), IsNamed: how.name != "",
		Profiles:    strings.Fields(strings.ReplaceAll(p.env.get("COMPOSE_PROFILES"), ",", " ")),
		SkipInclude: p.from.IsRemote(), SkipExtends: p.from.IsRemote() && p.merged} // they would read this host's files
	if err := tryLoading.Run(ctx, &p.effort.parsing, l); err != nil {
		return err
	}
	options := func(o *loader.Options) {
		l.options(o)
		o.Interpolate.LookupValue = func(name string) (string, bool) { p.env.get(name); return details.LookupEnv(name) }
	}
	if p.model, err = loader.LoadModelWithContext(ctx, details, options); err != nil {
		return err
	}
	if err := checkServices(peek(p.model, "services")); err != nil {
		return err
	}
	for _, name := range how.services {
		if own, _ := peek(p.model, "services", name)["profiles"].([]any); len(own) > 0 &&
			!slices.ContainsFunc(l.Profiles, func(on string) bool { return slices.Contains(own, any(on)) }) {
			l.Profiles = append(l.Profiles, fmt.Sprint(own[0]))
			p.env.set("COMPOSE_PROFILES", strings.Join(l.Profiles, ","))
		}
	}
	p.Project, err = loader.LoadWithContext(ctx, details, options)
	return err
}

// loading is all that compose-go's loader needs.
type loading struct {
	Details                           types.ConfigDetails
	Name                              string
	Profiles                          []string
	IsNamed, SkipInclude, SkipExtends bool
}

func (l loading) options(o *loader.Options) {
	o.SetProjectName(l.Name, l.IsNamed)
	o.ResolvePaths, o.SkipResolveEnvironment, o.SkipResolveLabels, o.Profiles = false, true, true, l.Profiles
	o.SkipInclude, o.SkipExtends = l.SkipInclude, l.SkipExtends
}

// readDocuments reads the files that Compose would read, unless files names them.
func (p *project) readDocuments(ctx context.Context, file string, files []string) error {
	main, override := cli.DefaultFileNames, cli.DefaultOverrideFileNames
	if stem := strings.TrimSuffix(file, path.Ext(file)); file != "" && !slices.Contains(main, path.Base(file)) {
		override = []string{stem + ".override.yml", stem + ".override.yaml"}
	} else if list := p.env.get("COMPOSE_FILE"); list != "" && files == nil && (file == "" || p.env.file["COMPOSE_FILE"] != "") {
		files = strings.Split(list, cmp.Or(p.env.get("COMPOSE_PATH_SEPARATOR"), ":"))
	}
	if file != "" {
		main = []string{file}
	}
	choices := [][]string{main, override}
	if files != nil {
		choices = slices.Collect(slices.Chunk(files, 1))
	}
	if len(choices) > maxDocuments {
		return fmt.Errorf("the project has %d Compose files, and the limit is %d: merge some, or correct COMPOSE_FILE", len(choices), maxDocuments)
	}
	for i, names := range choices {
		d, err := readDocument(ctx, p.from, p.dir, names, &p.effort)
		if err == nil {
			p.documents = append(p.documents, d)
		} else if i == 0 || files != nil || !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// mergeRemotely has the other machine's Compose follow include and extends.
func (p *project) mergeRemotely(ctx context.Context, how invocation) ([]byte, error) {
	command := []string{"sh", "-c", `cd "$0" && exec docker compose --project-directory . --profile '*' "$@" config`, p.dir, "--project-name=" + how.name}
	for _, d := range p.documents {
		command = append(command, "--file="+d.path)
	}
	for _, file := range how.envFiles {
		command = append(command, "--env-file="+file)
	}
	text, err := p.from.AsUser().Output(ctx, command...)
	if err != nil { // only root may be able to read the files
		text, err = p.from.Output(ctx, command...)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: make docker compose config work in %s", err, p.dir)
	}
	return text, nil
}

// resolve returns the absolute form of a path as it is written. $PWD has the guest's value.
func (p *project) resolve(written string) string {
	if rest, ok := below(guestDir, path.Clean(written)); ok && p.env.usesPWD {
		return path.Join(p.dir, rest)
	}
	return p.from.Resolve(p.dir, written)
}

// stages lists the services so that each depends only on those of earlier stages.
func (p *project) stages() (stages [][]string) {
	for left := maps.Clone(p.Services); len(left) > 0; {
		stage := slices.DeleteFunc(sorted(left), func(name string) bool {
			return slices.ContainsFunc(left[name].GetDependencies(), func(other string) bool { return left[other].Name != "" })
		})
		if len(stage) == 0 { // a cycle
			stage = sorted(left)
		}
		maps.DeleteFunc(left, func(name string, _ types.ServiceConfig) bool { return slices.Contains(stage, name) })
		stages = append(stages, stage)
	}
	return stages
}

func (p *project) refuse(where, format string, args ...any) {
	p.err = cmp.Or(p.err, errors.New(origin.OneLine(where+": "+fmt.Sprintf(format, args...))))
}

func (p *project) warn(where, format string, args ...any) {
	p.note("warning: %s: %s", where, fmt.Sprintf(format, args...))
}

// row adds a line to the plan.
func (p *project) row(what, format string, args ...any) {
	if row := origin.OneLine(what) + "\t" + origin.OneLine(fmt.Sprintf(format, args...)); !slices.Contains(p.rows, row) {
		p.rows = append(p.rows, row)
	}
}

func (p *project) note(format string, args ...any) {
	p.progress.Note(origin.OneLine(fmt.Sprintf(format, args...)))
}

func sorted[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// below reports whether a clean path is dir or lies in it, and returns the rest.
func below(dir, name string) (rest string, ok bool) {
	rest, ok = strings.CutPrefix(name, dir)
	return rest, ok && dir != "" && (rest == "" || rest[0] == '/')
}

func contains(dir, name string) bool { _, ok := below(dir, name); return ok }
