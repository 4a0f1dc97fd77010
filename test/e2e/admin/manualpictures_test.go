// SPDX-License-Identifier: Apache-2.0

//go:build e2e

package admin

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"tandem/client"
	"tandem/test/lab"
)

// picture saves the top of a page of the dashboard among the files of the manual.
func (c *readersCluster) picture(name, page string, height int) {
	c.T.Helper()
	daemon := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", c.Path("a", "run", client.Socket))
	}}
	tunnel := httptest.NewServer(&httputil.ReverseProxy{Transport: daemon, Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", r.In.Host
		r.Out.Header.Del("Accept-Encoding")
		if r.In.URL.Path == "/slow" {
			time.Sleep(5 * time.Second)
		}
	}, ModifyResponse: delayLoad})
	defer tunnel.Close()
	file := c.Path(filepath.Base(name))
	c.Run("env", "TZ=UTC", "timeout", "60", "chromium", "--headless", "--no-sandbox", "--disable-gpu", "--disable-background-networking", "--disable-component-update", "--hide-scrollbars",
		"--lang=en", "--user-data-dir="+c.Path("browser"), fmt.Sprintf("--window-size=1100,%d", height), "--timeout=30000", "--screenshot="+file, tunnel.URL+"/"+page)
	var small bytes.Buffer
	shot := lab.Must(png.Decode(bytes.NewReader(lab.Must(os.ReadFile(file)))))
	c.Must((&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&small, withPalette(shot)))
	c.Must(os.WriteFile("../../../docs/"+name, small.Bytes(), 0o644))
}

// delayLoad adds an image that is slow to load to the dashboard's page. The browser takes its picture when the page
// has loaded, and the dashboard gets its data only afterwards.
func delayLoad(r *http.Response) error {
	if r.Request.URL.Path == "/" {
		r.Body = io.NopCloser(io.MultiReader(r.Body, strings.NewReader(`<img hidden src="slow">`)))
		r.Header.Del("Content-Length")
	}
	return nil
}

// withPalette keeps the 256 most frequent colours of a picture, which makes its file a third as large.
func withPalette(picture image.Image) image.Image {
	count, bounds := map[color.Color]int{}, picture.Bounds()
	for y := range bounds.Dy() {
		for x := range bounds.Dx() {
			count[picture.At(x, y)]++
		}
	}
	colours := slices.SortedFunc(maps.Keys(count), func(a, b color.Color) int { return cmp.Compare(count[b], count[a]) })
	reduced := image.NewPaletted(bounds, colours[:min(len(colours), 256)])
	draw.Draw(reduced, bounds, picture, bounds.Min, draw.Src)
	return reduced
}

// pictureTrouble takes a picture while Redis hangs.
func (c *readersCluster) pictureTrouble() {
	c.T.Helper()
	guest := c.Console("a", "db")
	guest.Ask("kill -STOP $(pidof redis-server); echo stopped=$?", "stopped=0")
	c.Until("a failing check", time.Minute, func() bool { return strings.Contains(c.typed(step{"a", "tandem status"}), "check-failing") })
	c.picture("run/dashboard-trouble.png", "#/vm/db", 620)
	guest.Ask("kill -CONT $(pidof redis-server); echo continued=$?", "continued=0")
}

// pictureTimeline takes a picture once the archive has some minutes, in one of which the guest was busy.
func (c *readersCluster) pictureTimeline() {
	c.T.Helper()
	time.Sleep(time.Minute)
	c.Console("a", "db").Ask("dd if=/dev/urandom of=/var/tmp/busy bs=1M count=50 conv=fsync; echo written=$?", "written=0")
	time.Sleep(2 * time.Minute)
	c.picture("data/dashboard-timeline.png", "#/vm/db/archive", 660)
}
