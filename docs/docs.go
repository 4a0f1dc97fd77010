// SPDX-License-Identifier: Apache-2.0

// Package docs has the pages of the manual, so that the program can show them without the internet.
package docs

import "embed"

// Files are the pages in Markdown, and their pictures.
//
//go:embed *.md start run data guests reference internals
var Files embed.FS
