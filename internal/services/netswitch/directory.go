// SPDX-License-Identifier: Apache-2.0

package netswitch

import (
	"net"
	"net/netip"
	"os"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
)

// ResolvConf names the host's DNS servers.
const ResolvConf = "/etc/resolv.conf"

// nameTime is how long an answer may be cached, in seconds.
const nameTime = 60

// ednsSize is the largest datagram that the name server asks for: one that no network has to fragment.
const ednsSize = 1232

// Directory is what a name server knows. Its fields are as in Config, but a name may have several addresses of both IP versions.
type Directory struct {
	Names     []Name
	Resolvers []string
}

// Answer returns the reply to a DNS query for one of the directory's own names. It reports false for any other message.
func (d Directory) Answer(message []byte) (reply []byte, ok bool) {
	if q, ok := parseQuery(message); ok {
		return d.answer(q)
	}
	return nil, false
}

// ServerFailure returns the reply to a DNS query that no resolver can be asked. It is nil for any other message.
func ServerFailure(message []byte) []byte {
	if q, ok := parseQuery(message); ok {
		return q.reply(dnsmessage.RCodeServerFailure)
	}
	return nil
}

func (d Directory) answer(q query) (reply []byte, ok bool) {
	name := strings.TrimSuffix(strings.ToLower(q.Name.String()), ".")
	var addresses []netip.Addr
	for _, n := range d.Names {
		if strings.EqualFold(name, strings.TrimSuffix(n.Name, ".")) {
			addresses = append(addresses, n.IP)
		}
	}
	switch {
	case len(addresses) > 0:
		return q.reply(dnsmessage.RCodeSuccess, addresses...), true
	case strings.HasSuffix("."+name, "."+Zone):
		return q.reply(dnsmessage.RCodeNameError), true
	}
	return nil, false
}

// resolvers lists the DNS servers to ask, each with its port.
func (d Directory) resolvers() (servers []string) {
	list := d.Resolvers
	if len(list) == 0 {
		list = NameServers(ResolvConf)
	}
	for _, r := range list {
		if _, _, err := net.SplitHostPort(r); err != nil {
			r = net.JoinHostPort(r, "53")
		}
		servers = append(servers, r)
	}
	return servers
}

// NameServers returns the servers in a file with the format of resolv.conf.
func NameServers(file string) (list []string) {
	text, _ := os.ReadFile(file) // a file that is missing names none
	for line := range strings.Lines(string(text)) {
		if words := strings.Fields(line); len(words) >= 2 && words[0] == "nameserver" {
			list = append(list, words[1])
		}
	}
	return list
}

// query is the header and the first question of a guest's message.
type query struct {
	header dnsmessage.Header
	dnsmessage.Question
	edns   bool // it has an OPT record
	dnssec bool // that record has the DO bit, which a reply repeats (RFC 3225 §3)
}

func parseQuery(message []byte) (q query, ok bool) {
	var p dnsmessage.Parser
	h, err := p.Start(message)
	if err != nil || h.Response {
		return q, false
	}
	question, err := p.Question()
	if err != nil {
		return q, false
	}
	q = query{header: h, Question: question}
	if p.SkipAllQuestions() == nil && p.SkipAllAnswers() == nil && p.SkipAllAuthorities() == nil {
		records, _ := p.AllAdditionals() // a damaged section counts as none
		for _, r := range records {
			if r.Header.Type == dnsmessage.TypeOPT {
				q.edns, q.dnssec = true, r.Header.DNSSECAllowed()
			}
		}
	}
	return q, true
}

// reply builds a reply with those of some addresses that have the type which was asked for. It is nil if the name can't be encoded.
func (q query) reply(code dnsmessage.RCode, addresses ...netip.Addr) []byte {
	m := dnsmessage.Message{Questions: []dnsmessage.Question{q.Question}, Header: dnsmessage.Header{ID: q.header.ID, Response: true,
		OpCode: q.header.OpCode, RecursionDesired: q.header.RecursionDesired, RecursionAvailable: true, RCode: code}}
	for _, ip := range addresses {
		record := dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: nameTime}}
		switch {
		case q.Type == dnsmessage.TypeA && ip.Is4():
			record.Body = &dnsmessage.AResource{A: ip.As4()}
		case q.Type == dnsmessage.TypeAAAA && ip.Is6():
			record.Body = &dnsmessage.AAAAResource{AAAA: ip.As16()}
		default:
			continue
		}
		m.Answers = append(m.Answers, record)
	}
	if q.edns { // RFC 6891 §6.1.1; without one, systemd-resolved stops using EDNS with this server
		opt := dnsmessage.Resource{Body: &dnsmessage.OPTResource{}}
		_ = opt.Header.SetEDNS0(ednsSize, dnsmessage.RCodeSuccess, q.dnssec) // it never fails
		m.Additionals = append(m.Additionals, opt)
	}
	packed, err := m.Pack()
	if err != nil {
		return nil
	}
	return packed
}
