// SPDX-License-Identifier: Apache-2.0

package web

// starve asks for too little memory. The dialog shows the daemon's warning, and a second press confirms.
func starve(b *browser) {
	b.Click("#do-memory")
	b.Until("!!document.querySelector('#ask-size')")
	b.Eval(`document.querySelector('#ask-size').value = "64"`)
	b.Eval(`{
		const real = window.fetch;
		window.fetch = async (url, options) => {
			if (!url.endsWith("/memory")) return real(url, options);
			window.fetch = real;
			return Response.json({ error: "web may freeze; this must be confirmed", code: "needs-confirmation" }, { status: 409 });
		};
		true;
	}`)
	b.Click("#ask-yes")
	b.Until("/web may freeze. Press the button again/.test(document.querySelector('dialog').textContent)")
	b.Click("#ask-yes")
	b.Until("!document.querySelector('dialog')")
}
