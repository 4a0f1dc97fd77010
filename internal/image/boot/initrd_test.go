// SPDX-License-Identifier: Apache-2.0

package boot

import (
	"encoding/base64"
	"strings"
	"testing"
)

// An initrd is looked into in whatever way it is packed that Linux unpacks, or the way is named. These have a
// directory lib and lib/virtio_blk.ko, and are as gzip and its kin write them.
func TestInitrdPackings(t *testing.T) {
	for _, c := range []struct{ how, text string }{
		{"gzip", "H4sIAAAAAAACAzMwNzA3MDQwcDI1sTQzNQACE0NXFwPswMjMycjS2NHVGVXYzdUAPzCBMXIykxgYGAyQ7TQDiVsYOprg0GuIZqcJcXYaGiHZqV+WWVSSmR+flJOtl53PkJJYkghzA1GAWHXowAnGCAly9PRxDVJUVGQYZAAAOcAw3AACAAA="},
		{"bzip2", "QlpoOTFBWSZTWSEgJLMAAC3/wFwQCBgoAf/gPyQUALQslQAABCAAchqgGmhoAAAyG0mglCmo8p6nqAPSPUepp6gAIdWDMemYQcWbzjZEQJ331q265uWBQyCnFGVO/7U5OClKYSjdoOY+lbSmTgLAjOIj2JDrFFgPJp0EAyt+YFG7Sn5ZArmCFrzDhZHHjWy/i7kinChIEJASWYA="},
		{"lzma", "XQAAAAT//////////wAYDd0EY4MiBKp+mdNXSS57LpQqZKsGLuhB4E1v0qZiEntecpIeBw6nKZQ00km3vH905DN2gLncesnRUxIrsUCUgtnAo951Fqo1zOOgmRwE0c3vo3JmmvsaDfMblmRJbmofG1r6HLh1Elgtmtv//reSgA=="},
		{"xz", "/Td6WFoAAAFpIt42AgAhARwAAAAQz1jM4AH/AGxdABgN3QRjgyIEqn6Z01dJLnsulCpkqwYu6EHgTW/SpmISe15ykh4HDqcplDTSSbe8f3TkM3aAudx6ydFTEiuxQJSC2cCj3nUWqjXM46CZHATRze+jcmaa+xoN8xuWZEluah8bWvocuHUSVXMGAAA5wDDcAAGEAYAEAABEtUSRPjANiwIAAAAAAVla"},
		{"lz4", "AiFMGJAAAAD/CDA3MDcwMTAwQjU0OTY1MDAwMDQxRUQwAQADmjI2QjI5M0FFQxcAP0ZFMAEACxQ0CQBpbGliAAAAdAAQNhgATzgxQTQ8AAQbMXQAHzR0ABMnMTJ0APQEL3ZpcnRpb19ibGsua28AZGF0YYQADwEAEi8xMAEAIxRCCQC/VFJBSUxFUiEhIQABAHdQAAAAAAA="},
		{"zstd", "KLUv/QRodQMAskUTF3BvxtA6ata4v59B7bc6OjWiDMf/H4oMyhhj5KJApjm+j/VESkmANEEONa1qXkFbtw5u8f9UFZrTbpl8SCgYLb42Itf9D89wQ/ydmDgOILDXbAzqMzw4MXvhIQdG+0h3tT73UzIsjgeqgCZc/UE1"},
	} {
		b, err := base64.StdEncoding.DecodeString(c.text)
		if err != nil {
			t.Fatal(err)
		}
		if names, err := InitrdFiles(b); err != nil || !names["lib/virtio_blk.ko"] || len(names) != 2 {
			t.Errorf("%s: %v, %v", c.how, names, err)
		}
		if _, err := InitrdFiles(b[:len(b)/3]); err == nil {
			t.Errorf("%s: a third of it is read", c.how)
		}
	}
	for text, want := range map[string]string{"\x89LZO\x00\r\n\x1a\n": "compressed with lzo", "\x7fELF": "Linux does not support"} {
		if _, err := InitrdFiles([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %s", text, err, want)
		}
	}
}
