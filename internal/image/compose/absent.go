// SPDX-License-Identifier: Apache-2.0

package compose

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"tandem/internal/image/origin"
)

// checkAbsentStack is for a move that finds no container. Either the stack was taken down and has left its data, or the user means a stack
// with another name, and would get an empty guest.
func (b *build) checkAbsentStack(ctx context.Context) error {
	const remedy = "give the directory that the stack was started in, or set COMPOSE_PROJECT_NAME in .env to its name"
	p, others := b.project, b.stack.runningProjects()
	hasVolumes := slices.ContainsFunc(p.VolumeNames(), func(key string) bool {
		return !bool(p.Volumes[key].External) && b.stack.volume(p.Volumes[key].Name).Name != ""
	})
	if !hasVolumes && !b.data.hasAny() {
		p.refuse(p.from.Name, "--with-data finds no container and no data of %s (%s): %s, or build without --with-data", p.Name, describeProjects(others), remedy)
		return p.err
	}
	for _, name := range sorted(others) {
		isAlike := !slices.ContainsFunc(others[name], func(c origin.Container) bool { return p.AllServices()[c.Label("service")].Name == "" })
		dir := others[name][0].Label("project.working_dir")
		if hasVolumes || !isAlike || dir == "" {
			continue
		}
		if info, err := p.from.Stat(ctx, dir); err == nil && !info[0].Exists() { // a renamed directory takes its bind mounts along, but not the volumes
			p.refuse(p.from.Name, "%s has no container and no volume, but %s runs the same services from %s, which is gone: rename the directory back, "+
				"or set COMPOSE_PROJECT_NAME=%[2]s in .env", p.Name, name, dir)
			return p.err
		}
	}
	p.warn(p.from.Name, "it has no container of %s (%s), so the guest starts all services as the files have them: if you mean another stack, %s", p.Name, describeProjects(others), remedy)
	return nil
}

// runningProjects returns the running containers of the machine's Compose projects, by the project's name.
func (s *stack) runningProjects() map[string][]origin.Container {
	projects := map[string][]origin.Container{}
	for _, c := range running(s.all) {
		if name := c.Label("project"); name != "" && !isOneOff(c) {
			projects[name] = append(projects[name], c)
		}
	}
	return projects
}

func describeProjects(projects map[string][]origin.Container) string {
	if len(projects) == 0 {
		return "no Compose project runs there"
	}
	var list []string
	for _, name := range sorted(projects) {
		list = append(list, fmt.Sprintf("%s from %s", name, projects[name][0].Label("project.working_dir")))
	}
	return "running there: " + strings.Join(list, ", ")
}

// hasAny reports whether a volume or a bind mount of the project exists on the old machine. An empty directory does not count.
func (d *data) hasAny() bool {
	return slices.ContainsFunc(d.items, func(it *item) bool {
		if it.volume != nil {
			return d.stack.volume(it.volume.Name).Name != ""
		}
		isEmpty := it.Type.IsDir() && it.usage.Files <= 1 && slices.Contains(d.roots, it)
		return it.isMount && it.fate == copied && !isEmpty
	})
}
