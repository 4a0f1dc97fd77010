// SPDX-License-Identifier: Apache-2.0

package web

// starve asks for too little memory. The dialog shows the daemon's warning, and a second press confirms.
func starve(b *browser) {
	b.click("#do-memory")
	b.until("!!document.querySelector('#ask-size')")
	b.eval(`document.querySelector('#ask-size').value = "64"`)
	b.eval(`{
		const real = window.fetch;
		window.fetch = async (url, options) => {
			if (!url.endsWith("/memory")) return real(url, options);
			window.fetch = real;
			return Response.json({ error: "web may freeze; this must be confirmed", code: "needs-confirmation" }, { status: 409 });
		};
		true;
	}`)
	b.click("#ask-yes")
	b.until("/web may freeze. Press the button again/.test(document.querySelector('dialog').textContent)")
	b.click("#ask-yes")
	b.until("!document.querySelector('dialog')")
}
