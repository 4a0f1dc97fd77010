// SPDX-License-Identifier: Apache-2.0

// Package compose builds a Compose project into a Debian server, whose own Docker and Compose run it. The project comes from this host
// or over ssh, and may bring the data of the stack that runs there:
//
//	read the files ─► follow the containers ─► show the plan ─► Debian, images ─► rehearse and compare ─► stop ─► copy the data
//
// What runs is the truth. Where the containers differ from the files, their settings become one more Compose document, so all later steps
// have one source. The guest's Docker then creates the containers, and whatever still differs in docker inspect is shown.
//
// Whatever can fail without the data comes before the stop. The guest gets the Compose file as the user wrote it, if that can work there.
// What must differ in the guest, such as a path, goes into an override file.
//
// # Why is a Compose project checked on a copy of the disk?
//
// The check must come before the old stack is stopped, so the disk is not finished yet. With a copy, the data is then
// written at the host's speed, and no container or identity of Docker's stays in the image.
//
// # Why does a move both follow the containers and compare them?
//
// Only Docker knows what a Compose file makes, so the last word is a comparison of docker inspect, in which every field
// counts unless a short list excuses it. But that needs the guest's Docker, which a dry run lacks, and it can only show
// a difference. So a table first turns the containers' settings into one more Compose document, and the project is read
// again with it. All later steps then have one source. A key that the table lacks is not lost in silence: the
// comparison shows it.
//
// The guest could get containers that are made directly from docker inspect. They would be equal, but the first docker
// compose up would replace them with those of the files.
//
// # Why does a guest run docker compose up only once?
//
// up applies edits that nobody has finished, repeats jobs, starts what was stopped on purpose, and fails as a whole for
// one missing image. Restart policies alone would leave containers without one down after a power cut, so the guest
// notes which were running, and starts those.
package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"tandem/internal/image"
	"tandem/internal/image/debian"
	"tandem/internal/image/dockerstore"
	"tandem/internal/image/origin"
)

// guestDir is the project's directory in the guest.
const guestDir = "/srv/compose"

// Options say which project to build, and what it brings.
type Options struct {
	File      string   // a Compose file or its directory, also as ssh://HOST/PATH
	Saved     []string // files of docker save, which come before the registries
	Insecure  bool     // speak HTTP with the registries
	LeaveOut  []string // volumes, paths and container:NAME, whose data is not copied
	SkipCheck bool     // do not rehearse
	DryRun    bool     // only show the plan

	SudoPassword func(ctx context.Context, prompt string) string // nil if nobody can be asked

	WithData bool
	Confirm  func(ctx context.Context, question string) bool // whether the stack may be stopped; nil if nobody can be asked
	Restart  bool                                            // start it again after the copy
}

// build is one build between its steps.
type build struct {
	opt     Options
	project *project
	stack   *stack
	data    *data
	images  []*serviceImage
	pause   pause
}

// Build makes the image of a server that runs a project. A dry run returns no image.
func Build(ctx context.Context, o Options, server debian.Options) (*image.Image, error) {
	server.Progress = cmp.Or[image.Progress](server.Progress, image.Quiet{})
	from, path, err := origin.Open(ctx, o.File)
	if err != nil {
		return nil, fmt.Errorf("--compose %s: %w", o.File, err)
	}
	defer from.Close()
	b, err := read(ctx, o, from, path, server)
	if err != nil {
		return nil, err
	}
	if err := b.findImages(ctx, server.Offline); err != nil {
		return nil, err
	}
	server.Server, server.Addon = true, &debian.Addon{
		Packages: []string{"docker.io", "docker-cli", "docker-compose", "apparmor"},
		Hardware: image.Hardware{Memory: 1 << 30, CPUs: b.project.cpus,
			CheckCommands: []string{"/usr/local/sbin/check-containers,name=containers,period=30s,timeout=25s"}},
		TimeZone: from.TimeZone(ctx),
		Write:    func(s *debian.Site) error { return b.write(ctx, s) },
	}
	if err := b.plan(&server); err != nil || o.DryRun {
		return nil, err
	}
	if o.WithData && o.Confirm == nil && len(running(b.stack.containers)) > 0 {
		return nil, b.pause.unconfirmed()
	}
	img, err := debian.Build(ctx, server)
	return img, b.pause.end(ctx, err)
}

// read finds out all about a project but its images.
func read(ctx context.Context, o Options, from *origin.Machine, path string, server debian.Options) (*build, error) {
	p, s := &project{from: from, progress: server.Progress, changes: object{}, off: map[string]bool{}}, &stack{}
	b := &build{opt: o, project: p, stack: s, pause: pause{project: p, stack: s, confirm: o.Confirm, restart: o.Restart},
		data: &data{project: p, stack: s, all: o.WithData, leaveOut: o.LeaveOut}}
	if err := from.UseSudo(ctx, o.SudoPassword); err != nil {
		return nil, err
	}
	file, err := p.locate(ctx, path)
	if err != nil {
		return nil, fmt.Errorf("--compose %s: %w: give the path of a Compose file or of its directory", o.File, err)
	}
	if err := s.inspect(ctx, from, o.WithData || from.IsRemote()); err != nil && o.WithData {
		return nil, fmt.Errorf("--with-data needs the Docker of the stack (%w): start it, and be root there, or a user with sudo, whose password is asked for only at a terminal", err)
	} else if err != nil && !errors.Is(err, errNoDocker) {
		p.warn(p.dir, "it is not known whether the project runs (%v): stop it, if it keeps a database in a directory that is copied", err)
	}
	started, err := s.startedFrom(p, file)
	if err != nil {
		return nil, err
	}
	if err := p.checkFilesExist(ctx, started); err != nil {
		return nil, err
	}
	if err := p.load(ctx, file, started); err != nil {
		return nil, err
	}
	if err := s.follow(ctx, p); err != nil {
		return nil, err
	}
	p.adapt(ctx)
	if p.check(); p.err != nil {
		return nil, p.err
	}
	if err := b.data.survey(ctx, server.Dir); err != nil {
		return nil, err
	}
	if o.WithData && len(s.containers) == 0 {
		if err := b.checkAbsentStack(ctx); err != nil {
			return nil, err
		}
	}
	if b.listLeftBehind(ctx); p.err != nil {
		return nil, p.err
	}
	return b, nil
}

func (b *build) write(ctx context.Context, site *debian.Site) error {
	store := dockerstore.New(site.Fs, site.Time)
	for _, i := range b.images {
		if err := i.write(ctx, b.project, store, site.Temp); err != nil {
			return fmt.Errorf("image %s: %w", i, err)
		}
	}
	b.data.addVolumes(store)
	b.writeSystem(site.Rootfs)
	if err := cmp.Or(site.Err, store.Close(site.Temp), b.data.checkRoom(site), b.data.copyParents(ctx, site.Rootfs)); err != nil {
		return err
	}
	if !b.opt.SkipCheck {
		if err := b.rehearse(ctx, site); err != nil {
			return err
		}
	}
	copyData := func() error {
		return cmp.Or(b.data.copy(ctx, site.Rootfs), b.data.copyLayers(ctx, site.Rootfs), b.project.write(site.Rootfs))
	}
	if b.opt.WithData {
		return b.pause.during(ctx, copyData)
	}
	return copyData()
}
