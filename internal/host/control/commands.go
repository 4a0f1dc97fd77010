// SPDX-License-Identifier: Apache-2.0

package control

// Command is the name of an order at the control socket. The package comment explains them.
type Command string

// The commands.
const (
	CmdPowerOff       Command = "poweroff"
	CmdShutdown       Command = "shutdown"
	CmdReset          Command = "reset"
	CmdSwitch         Command = "switch"
	CmdYield          Command = "yield"
	CmdDetach         Command = "detach"
	CmdResume         Command = "resume"
	CmdReport         Command = "report"
	CmdOnCrashReset   Command = "on-crash-reset"
	CmdOnCrashReport  Command = "on-crash-report"
	CmdTestFailover   Command = "test-failover"
	CmdCPUShare       Command = "cpu-share"
	CmdMemory         Command = "memory"
	CmdDiskResize     Command = "disk-resize"
	CmdDiskAttach     Command = "disk-attach"
	CmdDriveCheck     Command = "drive-check"
	CmdDiskMove       Command = "disk-move"
	CmdDiskSettle     Command = "disk-settle"
	CmdCDROMInsert    Command = "cdrom-insert"
	CmdCDROMEject     Command = "cdrom-eject"
	CmdLinkUp         Command = "link-up"
	CmdLinkDown       Command = "link-down"
	CmdAsk            Command = "ask"
	CmdDiskStay       Command = "disk-stay"
	CmdDiskVerify     Command = "disk-verify"
	CmdDiskVerifyStop Command = "disk-verify-stop"
	CmdSnapshot       Command = "snapshot"
	CmdDiskDetach     Command = "disk-detach"
	CmdDiskOffer      Command = "disk-offer"
)
