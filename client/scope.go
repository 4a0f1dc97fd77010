// SPDX-License-Identifier: Apache-2.0

package client

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
)

// Scope limits a token to some VMs. The zero Scope has no limit.
//
// Its lists hold patterns of names, in which * stands for any characters.
type Scope struct {
	VMs    []string `json:"vms,omitempty"`    // limits the token to the VMs whose names match a pattern, in which * stands for any characters
	Images []string `json:"images,omitempty"` // patterns of the images from which a limited token may create VMs, besides those that match vms
}

const maxPatterns = 32

var pattern = regexp.MustCompile(`^[A-Za-z0-9_.*-]{1,63}$`)

// Check validates a Scope that an operator gave.
func (s Scope) Check() error {
	all := slices.Concat(s.VMs, s.Images)
	switch {
	case !s.Limited() && len(s.Images) > 0:
		return errors.New("--image is for a token that is limited to some VMs: give --vm too")
	case len(all) > maxPatterns:
		return fmt.Errorf("a token can have at most %d patterns: use * to match several names", maxPatterns)
	}
	for _, p := range all {
		if !pattern.MatchString(p) {
			return fmt.Errorf("%.80q is not a valid pattern: use 1 to 63 letters, digits, '-', '_' and '.', and '*' for any characters", p)
		}
	}
	return nil
}

// Limited reports whether some VMs are outside the Scope.
func (s Scope) Limited() bool { return len(s.VMs) > 0 }

// HasVM reports whether a VM's name is in the Scope.
func (s Scope) HasVM(name string) bool { return !s.Limited() || matches(s.VMs, name) }

// HasImage reports whether the VMs of the Scope may boot an image. No pattern matches a path.
func (s Scope) HasImage(name string) bool { return s.HasVM(name) || matches(s.Images, name) }

func matches(patterns []string, name string) bool {
	if name == "" || name == "." || name == ".." {
		return false
	}
	return slices.ContainsFunc(patterns, func(p string) bool {
		is, _ := path.Match(p, name) // a bad pattern matches nothing
		return is
	})
}

// Refuse returns the error for a request that reaches outside the Scope. The text follows "may not".
func (s Scope) Refuse(format string, args ...any) error {
	err := fmt.Errorf("this token is limited to the VMs %s, and may not %s", strings.Join(s.VMs, ", "), fmt.Sprintf(format, args...))
	return Failure{Code: http.StatusForbidden, Reason: OutOfScope, Err: err}
}
