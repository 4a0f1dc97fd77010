// SPDX-License-Identifier: Apache-2.0

package origin

import (
	"context"
	"path"
	"slices"
	"strings"
	"unicode"
)

// Job is a file by which the machine runs commands on its own: a crontab, a unit of systemd or the like.
type Job struct {
	Path    string
	Words   []string // of its commands
	Script  []string // the words of its own text if it is a script, and of the scripts that it calls
	Enabled bool     // it is a service of the system, which starts at each boot
}

const (
	unitDir = "/etc/systemd/system"

	// printFiles prints "PATH\0LINE\n" for the first lines of each readable text file among its arguments.
	printFiles = `LC_ALL=C grep -sIHZ -d skip -D skip -m 2000 -e . -- /dev/null "$@"; [ $? -le 2 ]`
	findJobs   = `set -- /etc/crontab /etc/anacrontab /etc/cron.*/* /var/spool/cron/* /var/spool/cron/*/* /etc/rc.local /etc/logrotate.d/* \
	` + unitDir + `/*.service ` + unitDir + `/*.wants/*.service ` + unitDir + `/*.wants/*.timer \
	"$0"/.config/systemd/user/*.service /root/.config/systemd/user/*.service /home/*/.config/systemd/user/*.service
`
	maxScripts = 500 // that the jobs call
)

// Jobs lists the machine's jobs, as far as the user can read them.
func (m *Machine) Jobs(ctx context.Context) ([]Job, error) {
	files, err := m.readFiles(ctx, findJobs+printFiles, m.Env["HOME"])
	if err != nil {
		return nil, err
	}
	var jobs []Job
	var called []string
	for _, f := range files {
		job := Job{Path: f.path, Words: commandWords(f)}
		if path.Dir(path.Dir(f.path)) == unitDir { // a link by which the unit is enabled
			job.Path, job.Enabled = path.Join(unitDir, path.Base(f.path)), path.Ext(f.path) == ".service"
		}
		called = append(called, slices.DeleteFunc(slices.Clone(job.Words), func(w string) bool { return !mayBeScript(w) })...)
		if f.isScript() {
			job.Words, job.Script = nil, job.Words
		}
		jobs = append(slices.DeleteFunc(jobs, func(j Job) bool { return j.Path == job.Path }), job)
	}
	slices.Sort(called)
	called = slices.Compact(called)
	scripts, err := m.readFiles(ctx, printFiles, append([]string{"sh"}, called[:min(len(called), maxScripts)]...)...)
	for _, f := range slices.DeleteFunc(scripts, func(f textFile) bool { return !f.isScript() && path.Ext(f.path) != ".sh" }) {
		for i, job := range jobs {
			if slices.Contains(job.Words, f.path) || slices.Contains(job.Script, f.path) {
				jobs[i].Script = append(job.Script, commandWords(f)...)
			}
		}
	}
	return jobs, err
}

// mayBeScript leaves out the files of the kernel and of packages, which know nothing of a project.
func mayBeScript(word string) bool {
	return path.IsAbs(word) && len(word) < 200 && !slices.ContainsFunc([]string{"/proc/", "/sys/", "/dev/", "/lib/", "/usr/lib", "/usr/share/"},
		func(dir string) bool { return strings.HasPrefix(word, dir) })
}

type textFile struct{ path, text string }

func (f textFile) isScript() bool { return strings.HasPrefix(f.text, "#!") }

func (m *Machine) readFiles(ctx context.Context, script string, args ...string) (files []textFile, err error) {
	out, err := m.Output(ctx, append([]string{"sh", "-c", script}, args...)...)
	texts := map[string][]string{}
	for rest := string(out); rest != ""; {
		var name, line string
		name, rest, _ = strings.Cut(rest, "\x00")
		if line, rest, _ = strings.Cut(rest, "\n"); texts[name] == nil {
			files = append(files, textFile{path: name})
		}
		texts[name] = append(texts[name], line)
	}
	for i, f := range files {
		files[i].text = strings.Join(texts[f.path], "\n")
	}
	return files, err
}

// commandWords splits a file into words, without its comments, and without the settings of a unit that say nothing of what it runs.
func commandWords(f textFile) (words []string) {
	isUnit := path.Ext(f.path) == ".service" || path.Ext(f.path) == ".timer"
	_, instance, _ := strings.Cut(strings.TrimSuffix(path.Base(f.path), ".service"), "@")
	for line := range strings.Lines(strings.NewReplacer("\\\n", " ", "%i", instance, "%I", instance, "=-/", "=/").Replace(f.text)) {
		line = strings.TrimSpace(line)
		runs := slices.ContainsFunc([]string{"Exec", "WorkingDirectory", "Environment"}, func(key string) bool { return strings.HasPrefix(line, key) })
		if strings.HasPrefix(line, "#") || isUnit && !runs {
			continue
		}
		words = append(words, strings.FieldsFunc(line, func(r rune) bool { return unicode.IsSpace(r) || strings.ContainsRune("\"'`=;:,&|<>(){}", r) })...)
	}
	return words
}

// Sockets lists the Unix sockets that the machine's own programs have open. Those of containers are in other network namespaces.
func (m *Machine) Sockets(ctx context.Context) ([]string, error) {
	out, err := m.Output(ctx, "sh", "-c", "cat /proc/net/unix || true")
	var paths []string
	for line := range strings.Lines(string(out)) {
		if _, name, ok := strings.Cut(strings.TrimSuffix(line, "\n"), " /"); ok {
			paths = append(paths, "/"+name)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths), err
}
