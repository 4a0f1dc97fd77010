// SPDX-License-Identifier: Apache-2.0

package vmspec

import (
	"cmp"
	"strings"
	"testing"

	"tandem/internal/base/pagetest"
)

// The manual's list of settings is what the table says.
func TestReference(t *testing.T) {
	var topics []Topic
	rows := map[Topic][][]string{}
	for _, s := range Settings {
		if s.In&Create == 0 {
			continue
		}
		if rows[s.Topic] == nil {
			topics, rows[s.Topic] = append(topics, s.Topic), [][]string{{"Flag", "In the API", "Default", "Can be changed", "Meaning"}}
		}
		help := cmp.Or(s.ClusterHelp, s.Help)
		rows[s.Topic] = append(rows[s.Topic], []string{"`--" + s.Flag + "`", "`" + s.JSON + "`", cmp.Or(s.ClusterDefault, s.Default), whenSet(s), help})
	}
	var text strings.Builder
	for _, topic := range topics {
		text.WriteString("\n## " + string(topic) + "\n\n" + pagetest.Table(rows[topic]))
	}
	pagetest.Keep(t, "../../../docs/reference/settings.md", "settings", text.String())
}

func whenSet(s Setting) string {
	switch {
	case s.In&Set == 0:
		return "not by `set`"
	case s.OnlyOff:
		return "while off"
	case s.OnlyOffFor != "":
		return "yes, but from or to " + s.OnlyOffFor + " only while off"
	}
	return "yes"
}
