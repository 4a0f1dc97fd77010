// SPDX-License-Identifier: Apache-2.0

package archive

import (
	"os"
	"sync"
)

// blobCache keeps blobs in a file, and starts over when that is full. A nil one keeps none.
type blobCache struct {
	file  *os.File
	limit int64

	mu     sync.Mutex
	size   int64
	places map[sum]cachedBlob
}

type cachedBlob struct {
	at     int64
	length int
}

// Cached returns the same history, which keeps some bytes of what it downloads in an empty file. Bases share most of their blocks.
func (h History) Cached(file *os.File, limit uint64) *History {
	h.cache = &blobCache{file: file, limit: int64(limit), places: map[sum]cachedBlob{}}
	return &h
}

func (c *blobCache) get(s sum) (plain []byte, has bool) {
	if c == nil {
		return nil, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	place, has := c.places[s]
	plain = make([]byte, place.length)
	_, err := c.file.ReadAt(plain, place.at)
	return plain, has && err == nil
}

func (c *blobCache) put(s sum, plain []byte) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.size+int64(len(plain)) > c.limit {
		c.size, c.places = 0, map[sum]cachedBlob{}
	}
	if _, err := c.file.WriteAt(plain, c.size); err == nil { // otherwise it is downloaded again
		c.places[s], c.size = cachedBlob{c.size, len(plain)}, c.size+int64(len(plain))
	}
}
