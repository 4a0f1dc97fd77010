// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/terraform-plugin-framework/diag"

	"tandem/client"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/host/volume"
)

// vmJob makes the requests that bring a VM to its planned state.
type vmJob struct {
	client *client.Client
	vm
	warnings *diag.Diagnostics
}

// oneWait is short enough for the proxies that may be in between.
const oneWait = 30 * time.Second

func (j vmJob) create(ctx context.Context) error {
	q := j.createRequest()
	if err := j.checkImage(ctx, q); err != nil {
		return err
	}
	err := j.client.Create(ctx, q)
	if client.VMExists.Is(err) {
		return fmt.Errorf("the cluster already has a VM %s: import it by its name, or choose another name", j.name)
	}
	return err
}

// checkImage refuses an imported machine whose hardware is not all configured. The next plan would take it away.
func (j vmJob) checkImage(ctx context.Context, q client.CreateRequest) error {
	if q.Spec.Image == "" {
		return nil
	}
	trial, err := j.client.Try(ctx, q)
	if err != nil {
		return nil // a VM that stays off needs no room yet, and creating it reports anything else
	}
	has := disksIn(trial.Spec, nil)
	if len(has) > len(j.disks) {
		return fmt.Errorf("the image %s has %d disks: list each of them in disks, such as 1 = {}", q.Spec.Image, len(has))
	}
	for _, s := range settings {
		if !s.fromImage() && s.differs(j.managed(trial.Spec), q.Spec) {
			return fmt.Errorf("the image %s brings its own hardware: write %s = %s", q.Spec.Image, s.name, s.value(trial.Spec))
		}
	}
	for _, slot := range has.slots() {
		if !sameOptions(has[slot].spec(), j.disks[slot].spec()) {
			return fmt.Errorf("the image %s chooses options for disk %d: write source = %q", q.Spec.Image, slot, has[slot].spec().At(j.disks[slot].spec().Volume()))
		}
	}
	return nil
}

func (j vmJob) finishCreating(ctx context.Context) error {
	err := j.wait(ctx, client.UntilFilled, j.waitTimeout)
	events, _ := j.client.Events(ctx, j.name) // they only add to what is reported
	for _, e := range events {
		switch e.Kind {
		case client.Unmade:
			return errors.New(e.Text)
		case client.Warning:
			j.warnings.AddWarning("A warning about "+j.name, e.Text)
		}
	}
	if err == nil && j.schedule != (client.ScheduleRequest{}) {
		err = j.setSchedule(ctx)
	}
	if err != nil {
		return err
	}
	return j.waitReady(ctx)
}

func (j vmJob) update(ctx context.Context, c change) error {
	if err := j.changeVM(ctx, c); err != nil {
		return err
	}
	if err := j.moveDisks(ctx, c); err != nil {
		return err
	}
	if c.from.schedule != j.schedule {
		return j.setSchedule(ctx)
	}
	return nil
}

// changeVM changes the disks, the settings, the protection and the power. A guest that is to be shut down still has
// all its disks for that.
func (j vmJob) changeVM(ctx context.Context, c change) (err error) {
	if c.runsThrough() {
		err = j.checkDetaching(ctx, c)
	} else if c.from.is("power") {
		err = j.shutDown(ctx)
	}
	if err != nil {
		return err
	}
	if err = j.changeDisks(ctx, c); err == nil {
		err = j.changeSettings(ctx, c)
	}
	starts := j.is("power") && !c.runsThrough() && (err == nil || c.from.is("power")) // a refused change must not leave the VM off
	if starts {
		err = errors.Join(err, j.client.ChangeVM(ctx, j.name, client.VMChange{Power: new(true)}))
	}
	if err == nil && (starts || c.from.is("ft") != j.is("ft") || c.from.spec.Backups != j.spec.Backups) {
		return j.waitReady(ctx)
	}
	return err
}

// checkDetaching refuses to take a disk from a running guest that needs it.
func (j vmJob) checkDetaching(ctx context.Context, c change) error {
	if j.is("force") {
		return nil
	}
	for _, slot := range c.detached() {
		switch use, err := j.client.DiskUse(ctx, j.name, slot); {
		case err != nil:
			return fmt.Errorf("find out whether disk %d is mounted: %w; force = true detaches it without the check", slot, err)
		case use != client.Unused:
			return fmt.Errorf("disk %d %s, so unwritten data would be lost: unmount it in the guest, or set power = false or force = true", slot, use.Reason())
		}
	}
	return nil
}

// changeDisks detaches, attaches and resizes.
func (j vmJob) changeDisks(ctx context.Context, c change) error {
	for _, slot := range c.detached() {
		if err := j.client.Detach(j.forced(ctx), j.name, client.DetachRequest{Slot: slot}); err != nil {
			return fmt.Errorf("detach disk %d: %w", slot, askForForce(err))
		}
	}
	for _, slot := range j.disks.slots() {
		d := j.disks[slot]
		was, exists := c.from.disks[slot]
		if !exists {
			var err error
			if was, err = j.attach(ctx, slot); err != nil {
				return fmt.Errorf("attach disk %d: %w", slot, err)
			}
		}
		if d.bytes() > was.bytes() {
			if err := j.client.Resize(ctx, j.name, client.ResizeRequest{Slot: slot, Bytes: d.bytes()}); err != nil {
				return fmt.Errorf("resize disk %d: %w", slot, err)
			}
		}
	}
	return nil
}

// attach returns the disk as the VM has it afterwards.
func (j vmJob) attach(ctx context.Context, slot int) (disk, error) {
	source, bus := j.disks[slot].spec().Without("bus"), j.disks[slot].spec().Options().Bus
	is, err := j.client.VM(ctx, j.name)
	switch drives := volume.ParseAll(is.Spec.Disks); {
	case err != nil:
		return disk{}, err
	case slot >= len(drives):
		return disk{}, fmt.Errorf("the VM has only %d drives, numbered from 0: choose an empty one, or replace the VM", len(drives))
	case drives[slot].Options().Bus != bus:
		return disk{}, fmt.Errorf("a disk gets the bus of its drive: write source = %q", source.InPlaceOf(drives[slot], 0))
	}
	q := client.AttachRequest{Disk: source.Text(), Slot: &slot}
	if source.IsNew() {
		q.Bytes = j.disks[slot].bytes()
	}
	if err := j.client.Attach(ctx, j.name, q); err != nil {
		return disk{}, err
	}
	is, err = j.client.VM(ctx, j.name)
	return disksIn(is.Spec, nil)[slot], err
}

// changeSettings changes the settings and the protection.
func (j vmJob) changeSettings(ctx context.Context, c change) error {
	if !slices.Equal(c.from.spec.CheckCommands, j.spec.CheckCommands) {
		is, err := j.client.VM(ctx, j.name)
		if err != nil {
			return err
		}
		c.to.spec.CheckCommands = vmspec.KeepImageCheck(j.spec.CheckCommands, c.from.imageChecks(is.Spec))
	}
	runs := c.runsThrough()
	q := client.VMChange{Force: j.is("force"), Settings: c.fields(func(s setting) bool { return !runs || !c.live(s) })}
	if c.from.is("ft") != j.is("ft") {
		q.FT = new(j.is("ft"))
	}
	if c.from.spec.Target != 0 && j.spec.Target == 0 {
		q.Memory = &j.spec.Memory // this gives a running guest its memory back
	}
	var err error
	if q.FT != nil || q.Memory != nil || len(q.Settings) > 0 {
		err = j.client.ChangeVM(j.forced(ctx), j.name, q)
	}
	if runs && err == nil {
		err = j.changeLive(ctx, c)
	}
	return askForForce(err)
}

// forced returns the context for a request that may destroy data only with force = true.
func (j vmJob) forced(ctx context.Context) context.Context {
	if j.is("force") {
		return client.Confirmed(ctx)
	}
	return ctx
}

// askForForce says how a request is confirmed, if the cluster wants that.
func askForForce(err error) error {
	if client.NeedsConfirmation.Is(err) {
		return fmt.Errorf("%w with force = true", err)
	}
	return err
}

// changeLive changes the settings that have routes of their own.
func (j vmJob) changeLive(ctx context.Context, c change) (err error) {
	for drive, disc := range j.spec.CDROMs() {
		switch *disc {
		case *c.from.spec.CDROMs()[drive]:
		case client.EmptyDrive:
			err = errors.Join(err, j.client.EjectDisc(ctx, j.name, drive))
		default:
			err = errors.Join(err, j.client.InsertDisc(ctx, j.name, client.InsertRequest{File: *disc, Drive: drive}))
		}
	}
	for _, link := range c.changedLinks() {
		err = errors.Join(err, j.client.SetLink(ctx, j.name, link))
	}
	if err != nil || j.spec.Target == c.from.spec.Target || j.spec.Target == 0 {
		return err
	}
	return j.client.SetMemory(ctx, j.name, client.MemoryRequest{Bytes: j.spec.Target, Force: j.is("force")})
}

func (j vmJob) moveDisks(ctx context.Context, c change) error {
	for _, slot := range j.disks.slots() {
		if was, exists := c.from.disks[slot]; exists && was.moves(j.disks[slot]) {
			if err := j.moveDisk(ctx, slot, was); err != nil {
				return fmt.Errorf("move disk %d: %w", slot, err)
			}
		}
	}
	return nil
}

// moveDisk starts a move and follows its progress.
func (j vmJob) moveDisk(ctx context.Context, slot int, was disk) error {
	if err := j.client.MoveDisk(j.forced(ctx), j.name, client.DiskMoveRequest{Slot: slot, Disk: client.Disk(j.disks[slot].spec().Address())}); err != nil {
		return askForForce(err)
	}
	for end := time.Now().Add(j.waitTimeout); time.Now().Before(end); time.Sleep(retryPause) {
		m, err := j.client.DiskMove(ctx, j.name)
		if err != nil && !client.Missing(err) { // a backup that has taken over knows of no move
			return err
		}
		if m.Phase != "" {
			continue
		}
		is, err := j.client.VM(ctx, j.name)
		switch {
		case err != nil:
			return err
		case disksIn(is.Spec, nil)[slot].address.Equal(was.address):
			return fmt.Errorf("it stays where it is: %s", cmp.Or(m.Error, "the primary was lost during the copy; apply again"))
		}
		return j.waitReady(ctx)
	}
	return fmt.Errorf("it is still being copied after %v: apply again when it has ended", j.waitTimeout)
}

func (j vmJob) setSchedule(ctx context.Context) error {
	if j.values["snapshots"].IsNull() {
		return j.client.Unschedule(ctx, j.name)
	}
	return askForForce(j.client.Schedule(j.forced(ctx), j.name, j.schedule))
}

func (j vmJob) destroy(ctx context.Context) error {
	if is, err := j.client.VM(ctx, j.name); err != nil || is.Spec.DeletionProtection { // before the guest is shut down in vain
		return cmp.Or(err, errors.New("it has deletion protection: apply deletion_protection = false first"))
	}
	remove := j.client.DeleteWithDisks
	if !j.is("delete_disks") {
		remove = j.client.Delete
		if err := j.shutDown(ctx); err != nil { // so that the disks are clean
			return err
		}
	}
	if err := remove(client.Confirmed(ctx), j.name); err != nil { // the plan has named the VM and its disks
		return err
	}
	return j.wait(ctx, client.UntilGone, j.waitTimeout)
}

// shutDown asks the guest to power off, and with force = true cuts the power if it has not ended in time.
func (j vmJob) shutDown(ctx context.Context) error {
	is, err := j.client.VM(ctx, j.name)
	if err != nil || is.Deleted {
		return err
	}
	if !is.Off() && is.Primary != nil {
		if err = j.client.Command(ctx, j.name, "shutdown"); err == nil {
			err = j.wait(ctx, client.UntilOff, j.shutdownTimeout)
		}
		if err != nil && ctx.Err() == nil && j.is("force") {
			j.warnings.AddWarning("The power of "+j.name+" is cut, because the guest did not shut down", err.Error())
		}
	}
	if refused := j.client.ChangeVM(j.forced(ctx), j.name, client.VMChange{Power: new(false)}); refused != nil {
		return errors.Join(err, askForForce(refused))
	}
	return j.wait(ctx, client.UntilOff, j.waitTimeout)
}

// waitReady waits until the VM runs and is protected, as far as it should be.
func (j vmJob) waitReady(ctx context.Context) error {
	switch {
	case !j.is("power"):
		return nil
	case j.is("ft"):
		if i, err := j.client.Info(ctx); err == nil && i.TwoServers {
			return j.wait(ctx, client.UntilPaired, j.waitTimeout)
		}
		return j.wait(ctx, client.UntilProtected, j.waitTimeout)
	}
	return j.wait(ctx, client.UntilRunning, j.waitTimeout)
}

func (j vmJob) wait(ctx context.Context, until client.Until, limit time.Duration) error {
	for end := time.Now().Add(limit); ; {
		_, err := j.client.Wait(ctx, j.name, until, min(oneWait, max(0, time.Until(end))))
		if !client.NotYet.Is(err) || !time.Now().Before(end) {
			return err
		}
	}
}
