// SPDX-License-Identifier: Apache-2.0

package doctor

import (
	"fmt"
	"slices"
	"strings"
)

// The grades of a finding.
const (
	gradeOK      = "ok"
	gradeSkipped = "skipped" // the check was not wanted, or there is nothing to measure yet
	gradeWarning = "warning" // some uses of tandem can do without it, or the check was impossible
	GradeFailure = "failure"
)

// grades are ordered from the best to the worst.
var grades = []string{gradeOK, gradeSkipped, gradeWarning, GradeFailure}

// Finding is what one check found, and how to fix it.
type Finding struct {
	Check  string `json:"check"`
	Grade  string `json:"grade"`
	Found  string `json:"found"`
	Remedy string `json:"remedy,omitempty"`
}

// findings collects the parts of one check, so that no complaint hides another.
type findings []Finding

func (fs *findings) add(grade, remedy, format string, args ...any) {
	*fs = append(*fs, Finding{Grade: grade, Found: fmt.Sprintf(format, args...), Remedy: remedy})
}

// unchecked adds a warning that something could not be examined.
func (fs *findings) unchecked(what string, why error, remedy string) {
	fs.add(gradeWarning, remedy, "%s could not be checked (%v)", what, why)
}

// merge returns the worst grade, and each text and remedy once.
func (fs findings) merge() (grade, found, remedy string) {
	worst := 0
	var texts, remedies []string
	for _, f := range fs {
		worst = max(worst, slices.Index(grades, f.Grade))
		texts, remedies = appendNew(texts, f.Found), appendNew(remedies, f.Remedy)
	}
	return grades[worst], strings.Join(texts, "; "), strings.Join(remedies, "; ")
}

func appendNew(list []string, text string) []string {
	if text == "" || slices.Contains(list, text) {
		return list
	}
	return append(list, text)
}
