// SPDX-License-Identifier: Apache-2.0

package condition

import (
	"regexp"
	"slices"
	"strings"

	"tandem/client"
	"tandem/internal/cluster/notify"
)

// Meaning is the declaration of a kind of condition. The status, the exit status, the metrics, the messages, tandem explain
// and docs/reference/conditions.md all follow from it. docs/internals/extending.md says how to add a kind.
type Meaning struct {
	Kind     client.ConditionKind // the stored and printed name; declare sets it
	Severity client.Severity
	Status   Status       // the VM's status; empty if the VM stays protected
	Affects  Question     // the answers that become no, or unknown if there is a Doubt
	Doubt    client.Doubt // why those answers are unknown
	Traits   Trait
	Topic    client.Topic // the default is the health of the components
	Message  notify.Kind  // the kind of notification that reports the condition

	// Supersedes hides the VM's findings that have all of these traits, because they mean nothing beside this condition.
	Supersedes Trait

	Means    string   // what is wrong, in a sentence or two
	Impact   string   // replaces the sentence that Effect derives from Affects and Doubt
	Remedy   string   // may contain {vm}, {subject}, {host} and the keys of Finding.Values
	Variants Variants // remedies that replace Remedy in special situations
	Guide    string   // the page and section in docs
	Commands []string // what to type, each with a comment; VM and HOST stand for the names in the condition's ID
}

// Table lists all kinds. Of a VM's conditions, the one that comes first here decides the VM's status.
var Table []Meaning

// ranks has the index in Table of each kind.
var ranks = map[client.ConditionKind]int{}

// section holds the kinds of one file kinds_*.go, in the order of their declarations.
type section []Meaning

var vmKinds, guestKinds, advisoryKinds, dataKinds, clusterKinds section

// declare adds a kind to a section, and returns the name by which rules raise it.
func (s *section) declare(kind client.ConditionKind, m Meaning) client.ConditionKind {
	m.Kind = kind
	*s = append(*s, m)
	return kind
}

func init() {
	Table = slices.Concat(vmKinds, guestKinds, advisoryKinds, dataKinds, clusterKinds)
	for at, m := range Table {
		ranks[m.Kind] = at
	}
}

// Of returns the meaning of a kind. The result is empty for a kind that only a later release knows.
func Of(kind client.ConditionKind) Meaning {
	if at, known := ranks[kind]; known {
		return Table[at]
	}
	return Meaning{}
}

const (
	info     = client.SeverityInfo
	warning  = client.SeverityWarning
	critical = client.SeverityCritical
	unknown  = client.SeverityUnknown
)

// Status says whether a VM is protected, and if not, why. Scripts depend on these texts.
type Status string

// The statuses.
const (
	StatusProtected   Status = "protected"
	StatusCrashed     Status = "not protected: guest crashed"
	StatusNotRunning  Status = "not protected: not running"
	StatusStoreDown   Status = "not protected: store down"
	StatusDiskDown    Status = "not protected: disk down"
	StatusDriveDown   Status = "not protected: drive down"
	StatusSwitchDown  Status = "not protected: switch down"
	StatusBridgeDown  Status = "not protected: bridge down"
	StatusUplinkDown  Status = "not protected: uplink down"
	StatusDisabled    Status = "not protected: disabled"
	StatusNoArbiter   Status = "not protected: no arbiter"
	StatusNeedsBackup Status = "not protected: needs backup"
	StatusServiceDown Status = "not protected: service down"
	StatusUnproven    Status = "not protected: unproven"
	StatusStarting    Status = "not protected: starting"
	StatusNoWitness   Status = "not protected: no witness" // the best status in a cluster of two servers without a witness
)

// Question is a set of the two questions about a VM.
type Question uint8

// The questions.
const (
	Guest    Question = 1 << iota // does the guest answer?
	Failover                      // would a failover work?
)

// Trait is a set of properties of a kind.
type Trait uint16

// The traits.
const (
	InGuest    Trait = 1 << iota // the fault may be in the guest, so a failover may not help
	Outside                      // the fault can make a check fail, and a reboot of the guest would not help
	Transient                    // the condition ends by itself
	OfCluster                    // the condition is never about one VM
	Obvious                      // the status says as much as the summary
	Probed                       // the condition comes from testing the guest, which needs a running primary
	OfCheck                      // the subject is the name of one of the VM's checks
	ClientPath                   // clients may not reach the guest although a server's own tests pass
	Acceptable                   // the operator confirms the new state, instead of muting the condition
)

// Is reports whether the kind has a trait.
func (m Meaning) Is(t Trait) bool { return m.Traits&t != 0 }

// Variant is a situation in which a kind needs another remedy. In the manual, its text follows the word "Remedy".
type Variant string

// The variants.
const (
	OnRoutedCard  Variant = "for a routed card"
	OnPrivateCard Variant = "for a private card"
	WithAgent     Variant = "for an address with an agent"
	WithoutLink   Variant = "while the card's link is down"
	WithoutDaemon Variant = "while the daemon of the primary's host does not report"
	CommandNotRun Variant = "for a command that can't be run"
	AfterDrill    Variant = "if the VM has kept running beside the other"
	OnFullDrive   Variant = "while this host's drive is full"
)

// Variants are a kind's remedies for special situations.
type Variants map[Variant]string

// Effect says what a kind of condition means for the clients.
func (m Meaning) Effect() string {
	switch {
	case m.Impact != "":
		return m.Impact
	case m.Affects&Guest != 0 && m.Doubt == "":
		return "Clients are not served."
	case m.Affects&Guest != 0:
		return "It is not known whether clients are served."
	case m.Affects != 0 && m.Doubt == "":
		return "A failover may not work. " + alsoReported
	case m.Affects != 0:
		return "Clients are not affected, but it is not known whether a failover would work."
	}
	return alsoReported
}

// Advice returns the remedy with words such as VM and HOST instead of names.
func (m Meaning) Advice() string { return generalize(m.Remedy) }

var placeholder = regexp.MustCompile(`\{[a-z]+\}`)

func generalize(remedy string) string {
	remedy = strings.ReplaceAll(remedy, "{subject}", "{name}")
	return placeholder.ReplaceAllStringFunc(remedy, func(p string) string { return strings.ToUpper(strings.Trim(p, "{}")) })
}

// Accepted reports whether a condition is a lasting doubt that nobody has to resolve, because it is only informational or
// an operator has muted it. Muting a known fault accepts nothing, and neither does muting the whole VM.
func Accepted(c client.Condition) bool {
	mutedItself := c.Muted != nil && (c.VM == "" || c.Muted.Condition != c.VM)
	return Of(c.Kind).Doubt.Lasting() && (c.Severity == client.SeverityInfo || mutedItself)
}

// Withholds reports whether a condition keeps its VM from having the status "protected".
func Withholds(c client.Condition) bool { return Of(c.Kind).Status != "" && !Accepted(c) }

// IsTransient reports whether a condition ends by itself.
func IsTransient(c client.Condition) bool { return Of(c.Kind).Is(Transient) }

// Several kinds share these texts.
const (
	alsoReported     = "If clients are not served, the status also has a critical condition that says so."
	withoutBackup    = "The loss of the VM's server would interrupt its clients. " + alsoReported
	plugIn           = "Run tandem link {vm} up --card {card} when the guest should have its network again."
	repairCommand    = "Look at the guest agent and the command with tandem console {vm}."
	useRoutedAddress = "Look at the guest with tandem console {vm}. It must use DHCP or the address {addresses}, so reboot it if it has kept another."
)

// Several kinds share these commands.
const (
	seeEvents       = "tandem events VM  # what has happened, and what tandem has tried"
	seeTests        = "tandem ft status VM  # which test fails, and on which server"
	seeNodes        = "tandem nodes  # which machines, links, stores and switches are down"
	seeConsole      = "tandem console VM  # log in to the guest; Ctrl-A x leaves"
	seeDoctor       = "tandem doctor  # on that server"
	seeSpace        = "tandem disk list  # what takes the space"
	seeInfo         = "tandem info VM  # its settings, and the details of the problem"
	seeExpiry       = "tandem cluster certificates  # when each one expires"
	accept          = "tandem ft accept VM  # only if you know that clients are served"
	seeDmesg        = "dmesg  # on that server: the errors of its drives"
	seeAdvice       = "tandem status  # its second line says what to do"
	declareDead     = "tandem cluster dead HOST...  # only if those machines are really off; it shows what would happen, and asks"
	resetIfHung     = "tandem reset VM  # if the guest hangs"
	addCommandCheck = "tandem set VM --check-command COMMAND  # a check that needs no network"
	awaitProtection = "tandem ft status VM --wait 10m  # after the repair: wait until it is protected"
	seeWait         = "tandem ft status VM  # what it waits for"
	testAgent       = "tandem address test VM  # rehearse the agent on all servers"
	seeArrivals     = "tandem address list  # where each address arrives"
	seeAddresses    = "tandem list  # the addresses that the guests use"
	seeTasks        = "tandem task list  # its progress, or its error"
	seeHistory      = "tandem archive history VM  # what can be restored"
	seeSurvivorLog  = "journalctl -u tandem-node -p warning  # on the server that is on"
	restoreHost     = "tandem cluster restore HOST  # put it back into service"
)
