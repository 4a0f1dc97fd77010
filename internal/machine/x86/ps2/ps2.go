// SPDX-License-Identifier: Apache-2.0

// Package ps2 is the PC's keyboard controller, an Intel 8042, with a keyboard and a wheel mouse.
//
//	port 0x64 ──► commands ──► reply ──┐
//	Key ──► waiting keys ──► keyboard ─┼──► port 0x60, IRQ 1
//	Move ──────────────────► mouse ────┘               IRQ 12
//
// Commands are answered at once. Keys are handed to the guest at a limited rate, and only when it
// has read the key before, because firmware has small buffers and pasted text would overflow them.
//
// Sources: IBM's PS/2 Hardware Interface Technical Reference, and Microsoft's Keyboard Scan Code
// Specification.
//
// # Why are there two mice?
//
// VNC sends absolute positions, which only a tablet can pass on exactly. Not every guest has a driver for the virtio
// tablet, but nearly all have one for a PS/2 mouse. A USB tablet would serve both groups, at the cost of a USB
// controller.
package ps2

import (
	"tandem/internal/machine/bus"
	"tandem/internal/machine/event"
	"tandem/internal/machine/state"
)

// The controller's ports and ISA interrupts.
const (
	DataPort    = 0x60
	CommandPort = 0x64 // reads as the status
	KeyboardIRQ = 1
	MouseIRQ    = 12
)

// Bits of the status register.
const (
	statusFull     = 1 << 0
	statusSystem   = 1 << 2
	statusCommand  = 1 << 3 // the last write was to the command port
	statusUnlocked = 1 << 4
	statusMouse    = 1 << 5
)

// Bits of the configuration byte.
const (
	keyboardInterrupt = 1 << 0
	mouseInterrupt    = 1 << 1
	selfTested        = statusSystem
	keyboardDisabled  = 1 << 4
	mouseDisabled     = 1 << 5
	translate         = 1 << 6 // scan code set 2 arrives as set 1
)

// Commands of the controller.
const (
	readConfig      = 0x20
	writeConfig     = 0x60
	disableMouse    = 0xa7
	enableMouse     = 0xa8
	testMouse       = 0xa9
	testController  = 0xaa
	testKeyboard    = 0xab
	disableKeyboard = 0xad
	enableKeyboard  = 0xae
	readInputs      = 0xc0
	readOutputs     = 0xd0
	writeOutputs    = 0xd1
	echoAsKeyboard  = 0xd2
	echoAsMouse     = 0xd3
	writeToMouse    = 0xd4
	pulseOutputs    = 0xf0 // those whose bits are zero in the low four

	outputRunning = 1 << 0 // zero resets the machine
	outputA20     = 1 << 1
)

// source is whose byte the data port shows.
type source uint8

const (
	nobody source = iota
	fromController
	fromControllerAsMouse
	fromKeyboard
	fromMouse
)

// Config connects a controller to its board.
type Config struct {
	KeyboardLine, MouseLine bus.Line
	Now                     func() event.Ticks
	Reset                   func() // resets the machine
}

// Controller is an 8042 with its two devices.
type Controller struct {
	board Config

	config      uint8
	pending     uint8 // the command that waits for its parameter, or 0
	lastCommand bool
	// A device's byte stays in its queue until the guest reads it, so a reply of the controller can
	// go first without losing it.
	source source
	data   uint8 // the controller's reply, or the byte that was read last

	keyboard keyboard
	mouse    mouse
}

// New returns a controller, which must be reset before use.
func New(board Config) *Controller { return &Controller{board: board} }

// Key queues a key, which must be valid. It is lost if KeyRoom is zero.
func (c *Controller) Key(k event.Key) {
	c.keyboard.press(k)
	c.update()
}

// KeyRoom is how many more keys can be queued.
func (c *Controller) KeyRoom() int { return maxKeys - len(c.keyboard.keys) }

// Move moves the mouse to the right and down, turns its wheel up, and sets its buttons, which are
// those of event.Pointer.
func (c *Controller) Move(dx, dy int, wheel int8, buttons uint8) {
	c.mouse.move(dx, dy, wheel, buttons)
	c.update()
}

// NextAlarm is the time at which the next queued key is due, or event.Never.
func (c *Controller) NextAlarm() event.Ticks {
	if c.keyboard.ready() {
		return c.keyboard.due
	}
	return event.Never
}

// Ring hands the guest a key that has become due.
func (c *Controller) Ring(event.Ticks) { c.update() }

// In reads DataPort or CommandPort.
func (c *Controller) In(port uint16) uint8 {
	if port == CommandPort {
		return c.status()
	}
	switch c.source {
	case fromKeyboard:
		c.data = c.keyboard.out.take()
	case fromMouse:
		c.data = c.mouse.out.take()
	}
	c.withdraw()
	c.update()
	return c.data
}

// Out writes DataPort or CommandPort.
func (c *Controller) Out(port uint16, v uint8) {
	waiting := c.pending
	c.pending, c.lastCommand = 0, port == CommandPort
	if c.lastCommand {
		c.command(v)
	} else {
		c.parameter(waiting, v)
	}
	c.update()
}

// parameter takes a command's parameter. Without a command, the byte is for the keyboard.
func (c *Controller) parameter(command, v uint8) {
	switch command {
	case writeConfig:
		c.config = v
	case writeOutputs: // The A20 gate is always open.
		if v&outputRunning == 0 {
			c.board.Reset()
		}
	case echoAsKeyboard:
		c.reply(fromController, v)
	case echoAsMouse:
		c.reply(fromControllerAsMouse, v)
	case writeToMouse:
		c.addressed(fromMouse, mouseDisabled)
		c.mouse.receive(v)
	default:
		c.addressed(fromKeyboard, keyboardDisabled)
		c.keyboard.receive(v, c.config&translate != 0)
	}
}

// addressed prepares for a byte to a device, which enables its port and may empty its queue.
func (c *Controller) addressed(device source, disabled uint8) {
	c.config &^= disabled
	if c.source == device {
		c.withdraw()
	}
}

func (c *Controller) command(v uint8) {
	switch v {
	case readConfig:
		c.reply(fromController, c.config)
	case writeConfig, writeOutputs, echoAsKeyboard, echoAsMouse, writeToMouse:
		c.pending = v
	case disableMouse:
		c.config |= mouseDisabled
	case enableMouse:
		c.config &^= mouseDisabled
	case disableKeyboard:
		c.config |= keyboardDisabled
	case enableKeyboard:
		c.config &^= keyboardDisabled
	case testController:
		c.config |= selfTested
		c.reply(fromController, 0x55)
	case testMouse, testKeyboard:
		c.reply(fromController, 0)
	case readInputs:
		c.reply(fromController, 0x80) // the keyboard is not locked
	case readOutputs:
		c.reply(fromController, 0xcc|outputA20|outputRunning)
	default:
		if v&pulseOutputs == pulseOutputs && v&outputRunning == 0 {
			c.board.Reset()
		}
	}
}

func (c *Controller) status() uint8 {
	v := statusUnlocked | c.config&selfTested
	if c.lastCommand {
		v |= statusCommand
	}
	if c.source != nobody {
		v |= statusFull
	}
	if c.source == fromMouse || c.source == fromControllerAsMouse {
		v |= statusMouse
	}
	return v
}

func (c *Controller) reply(as source, v uint8) {
	c.withdraw()
	c.source, c.data = as, v
}

// withdraw empties the data port. The interrupt lines fall, so that the next byte is a new edge.
func (c *Controller) withdraw() {
	c.source = nobody
	c.interrupt()
}

// update fills the data port if it is empty and a device has a byte.
func (c *Controller) update() {
	if c.keyboard.ready() {
		c.keyboard.sendKey(c.board.Now(), c.config&translate != 0)
	}
	switch {
	case c.source != nobody:
	case len(c.keyboard.out) > 0 && c.config&keyboardDisabled == 0:
		c.source = fromKeyboard
	case len(c.mouse.out) > 0 && c.config&mouseDisabled == 0:
		c.source = fromMouse
	}
	c.interrupt()
}

func (c *Controller) interrupt() {
	shown := c.status() & (statusFull | statusMouse)
	c.board.KeyboardLine.Set(shown == statusFull && c.config&keyboardInterrupt != 0)
	c.board.MouseLine.Set(shown == statusFull|statusMouse && c.config&mouseInterrupt != 0)
}

// Reset returns the controller and its devices to power-on.
func (c *Controller) Reset() {
	*c = Controller{board: c.board, config: keyboardInterrupt | mouseInterrupt}
	c.mouse.defaults()
	c.interrupt()
}

// State visits the controller and its devices.
func (c *Controller) State(s *state.Coder) {
	state.U8(s, &c.config)
	state.U8(s, &c.pending)
	s.Bool(&c.lastCommand)
	state.U8(s, &c.source)
	state.U8(s, &c.data)
	c.keyboard.state(s)
	c.mouse.state(s)
	if c.source > fromMouse || c.source == fromKeyboard && len(c.keyboard.out) == 0 || c.source == fromMouse && len(c.mouse.out) == 0 {
		s.Fail("the keyboard controller shows a byte that source %d does not have", c.source)
		c.source = nobody
	}
}
