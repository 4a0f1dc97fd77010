// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"tandem/client"
	"tandem/internal/cli/assemble"
	"tandem/internal/cluster/vmspec"
	"tandem/internal/image"
	"tandem/internal/image/compose"
	"tandem/internal/image/container"
	"tandem/internal/image/debian"
	"tandem/internal/image/importer"
)

func imageCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "image",
		Short: "Build, import and manage guest images",
		Long: "An image is a directory with a kernel, a disk and a manifest. Named images are kept in the image\n" +
			"store: $TANDEM_IMAGES if it is set, otherwise /var/lib/tandem/images for root and tandem/images in\n" +
			"the user's data directory for other users. Wherever a command takes an IMAGE, a name without a slash\n" +
			"is looked up in the image store, and anything with a slash is the path of a directory.",
		Example: "  tandem image build web --packages nginx-light\n  tandem image list\n  tandem image delete web",
	}
	return group(c, imageBuildCommand(), imageImportCommand(), imagePullCommand(), imageCheckCommand(), imageListCommand(), imagePinCommand(), imageDeleteCommand(), imagePruneCommand())
}

// imageNames completes the names of images, and folders.
func imageNames(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	s, err := image.DefaultStore()
	if err != nil {
		return nil, cobra.ShellCompDirectiveFilterDirs
	}
	return s.Names(), cobra.ShellCompDirectiveDefault
}

// oneImage completes the first argument only.
func oneImage(c *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	if len(args) > 0 {
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
	return imageNames(c, args, word)
}

// newImage is the folder of an image to make.
func newImage(arg string) (string, error) {
	s, err := image.StoreOf(arg)
	if err != nil {
		return "", err
	}
	dir, err := s.Folder(arg)
	if err != nil {
		return "", usageError{err}
	}
	return dir, nil
}

// imageSize reads --size; empty leaves the size to the image.
func imageSize(text string, size *int64) error {
	if text == "" {
		return nil
	}
	n, err := sizeOf("size", text)
	*size = int64(n)
	return err
}

// madeImage is what programs are told of a new image.
type madeImage struct {
	Dir      string         `json:"dir"`
	Manifest image.Manifest `json:"manifest"`
}

// made says what was made and what to do with it, or why nothing was.
func made(c *cobra.Command, o *output, arg string, img *image.Image, err error) error {
	if err != nil {
		return err
	}
	if o.format != "text" {
		return o.print(c.OutOrStdout(), madeImage{img.Dir, img.Manifest}, nil)
	}
	fmt.Fprintln(c.OutOrStdout(), img)
	hint := ""
	for _, p := range img.Manifest.Ports {
		if port, ok := strings.CutSuffix(p, "/tcp"); ok {
			hint += fmt.Sprintf(" --forward 127.0.0.1:%s:%s", port, port)
		}
	}
	fmt.Fprintf(c.ErrOrStderr(), "run it: tandem run %s%s\n", arg, hint)
	return nil
}

// archFlags choose the guest's processor and kernel.
func archFlags(c *cobra.Command, o *debian.Options) {
	archFlag(c.Flags(), &o.Arch)
	c.Flags().StringVar(&o.Kernel, "kernel", "", "kernel package; default: linux-image-cloud-amd64 or linux-image-riscv64")
	c.Flags().StringVar(&o.SecurityMirror, "security-mirror", "", "mirror of Debian's security updates, or none; default: that of the host's apt, or the one beside --mirror")
	_ = c.RegisterFlagCompletionFunc("arch", cobra.FixedCompletions([]string{string(image.RISCV64), string(image.AMD64)}, cobra.ShellCompDirectiveNoFileComp))
}

func archFlag(f *pflag.FlagSet, a *image.Arch) {
	f.StringVar((*string)(a), "arch", "", "guest CPU architecture, amd64 or riscv64; default: whichever runs faster on this host")
}

// checkArch finds wrong names before anything is done.
func checkArch(a image.Arch) error {
	if _, err := image.ParseArch(string(a)); err != nil {
		return usageError{fmt.Errorf("--arch: %w", err)}
	}
	return nil
}

// archiveFlags say where Debian's packages come from.
func archiveFlags(f *pflag.FlagSet, o *debian.Options) {
	f.StringVar(&o.Mirror, "mirror", "", "Debian mirror; default: $TANDEM_MIRROR, or else the host's apt configuration")
	f.StringVar(&o.Keyring, "keyring", "", "file with the archive's public keys; default: Debian's keys, which are built in")
	f.StringVar(&o.CacheDir, "cache", "", "directory for downloads; default: tandem in the user's cache directory")
	f.BoolVar(&o.Offline, "offline", false, "use only cached downloads")
	f.StringVar(&o.Suite, "suite", "trixie", "Debian suite to take the packages from")
}

// readKeyFiles reads public ssh keys: files of them, or keys as they are.
func readKeyFiles(keys []string) (lines []string, err error) {
	for _, k := range keys {
		if strings.Contains(k, " ") && !strings.Contains(k, "/") || strings.HasPrefix(k, "ssh-") {
			lines = append(lines, k)
			continue
		}
		b, err := assemble.ReadFile("ssh key", k, nil)
		if err != nil {
			return nil, err
		}
		more, err := keysOfFile(k, b)
		if err != nil {
			return nil, err
		}
		lines = append(lines, more...)
	}
	return lines, nil
}

func imageBuildCommand() *cobra.Command {
	o := debian.Options{}
	var out output
	var size string
	var keys []string
	var project composeFlags
	unpackOnly := false
	c := &cobra.Command{
		Use:   "build IMAGE",
		Short: "Build a Debian image from packages",
		Long: "Downloads the release index, the kernel and the packages from a Debian mirror, verifies the\n" +
			"signature and hashes, and writes a kernel, an initrd and a disk. It does not need root. Downloads\n" +
			"are cached, and interrupted downloads are resumed. Packages whose installation scripts must run are\n" +
			"configured in a temporary VM. The result is cached if two runs agree. Otherwise the scripts may\n" +
			"generate a secret, and they run for each image.\n\n" +
			"With --server, the guest is ordinary Debian, which you maintain with apt. --compose adds Docker and a\n" +
			"Compose project to that. Otherwise the guest is small, and has a minimal init of tandem's.\n\n" +
			"With --with-data, a Compose stack moves as it runs: with its containers' settings, images and files, its\n" +
			"volumes and its bind mounts. The command says what differs and what stays behind. When all else is ready,\n" +
			"it asks before it stops the stack for the copy. The stack then stays stopped, unless the build fails or\n" +
			"you give --restart.\n\n" +
			"With --ssh-key, the guest starts an SSH server that accepts these keys for root and for each --user.",
		Example: "  tandem image build files --server --packages samba --ssh-key ~/.ssh/id_ed25519.pub\n" +
			"  tandem image build home --compose compose.yaml\n" +
			"  tandem image build shop --compose ssh://root@old/srv/shop --with-data\n" +
			"  tandem image build web --packages nginx-light,curl --size 2G\n" +
			"  tandem image build ./web --user ada --ssh-key ~/.ssh/id_ed25519.pub\n" +
			"  tandem image build next --suite forky --hostname next\n" +
			"  tandem image build risc --arch riscv64",
		Args: args(1, 1, "a name or directory for the image"), ValidArgsFunction: oneImage,
		RunE: func(c *cobra.Command, a []string) (err error) {
			for flag, value := range map[string]*string{"size": &size, "hostname": &o.Hostname} {
				if !c.Flags().Changed(flag) {
					*value = "" // the default depends on the kind of image
				}
			}
			if err := cmp.Or(out.check(), imageSize(size, &o.Size), checkArch(o.Arch)); err != nil {
				return err
			}
			if o.Dir, err = newImage(a[0]); err != nil {
				return err
			}
			if o.SSHKeys, err = readKeyFiles(keys); err != nil {
				return err
			}
			o.Progress = image.NewProgress(os.Stderr)
			if !unpackOnly {
				o.Machine = runJob
			}
			if err := project.check(c, o); err != nil {
				return usageError{err}
			}
			if c.Flags().Changed("compose") {
				img, err := compose.Build(c.Context(), project.options(c), o)
				if project.DryRun {
					return err
				}
				return made(c, &out, a[0], img, err)
			}
			img, err := debian.Build(c.Context(), o)
			return made(c, &out, a[0], img, err)
		},
	}
	f := c.Flags()
	f.StringSliceVar(&o.Packages, "packages", nil, "packages to install, together with their dependencies")
	f.StringVar(&size, "size", "1G", "size of the disk; without this flag, a server gets 8G plus room for its containers")
	f.StringVar(&o.Hostname, "hostname", "tandem", "host name of the guest; without this flag, a server gets the image's name")
	f.BoolVar(&o.Server, "server", false, "build ordinary Debian with systemd, apt and OpenSSH, which boots the kernel on its own disk")
	f.StringVar(&o.TimeZone, "time-zone", "", "time zone of a server, such as Europe/Berlin; default: UTC, or that of the machine with the Compose project")
	project.add(f)
	f.StringSliceVar(&o.Users, "user", nil, "user to create in addition to root; may be repeated")
	f.StringArrayVar(&keys, "ssh-key", nil, "SSH public key, or a file of keys, for root and the users; may be repeated")
	f.BoolVar(&o.Essential, "essential", false, "install all essential packages, so that dpkg in the guest can install more")
	f.BoolVar(&unpackOnly, "unpack-only", false, "only unpack the packages, without running their installation scripts")
	archFlags(c, &o)
	archiveFlags(f, &o)
	replaceFlags(f, &o)
	out.add(c)
	return c
}

func imageImportCommand() *cobra.Command {
	var o importer.ImportOptions
	var out output
	var size, userData string
	var keys []string
	var hardware hardwareFlags
	c := &cobra.Command{
		Use:   "import FILE IMAGE",
		Short: "Create an image from an existing machine, its disk or a cloud image",
		Long: "Copies a machine into a new image. FILE is a disk, an OVA, a Proxmox backup (.vma), or the machine's\n" +
			"description with its disks in the same directory: an OVF file, a .vmx file, libvirt's domain XML or\n" +
			"a Proxmox configuration. Overlays and VMDK, VHDX and VDI disks need qemu-img to be installed.\n\n" +
			"The image keeps the disks, the MAC addresses, the UUID, the number of CPUs and the memory size for\n" +
			"tandem run and tandem create. For a bare disk, give these as flags. The command lists what is not\n" +
			"carried over, what the guest lacks to run under tandem, and which checks it could not make.\n\n" +
			"An amd64 guest boots the kernel that its own boot loader would choose, each time the VM is powered\n" +
			"on or reset. Where tandem is not sure which one that is, the guest boots through UEFI or BIOS\n" +
			"firmware and its own boot loader, and --fix has no effect.\n\n" +
			"A riscv64 guest boots the newest kernel in the disk's ext4 file systems, with its initrd and command\n" +
			"line. With --boot uefi it boots OpenSBI and U-Boot from Debian's archive instead, which start an EFI\n" +
			"program or follow extlinux.conf, as on a real board.\n\n" +
			"--hostname, --ssh-key and --user-data add a disk from which cloud-init in the guest reads\n" +
			"these settings (NoCloud).",
		Example: "  tandem image import server.ova server --fix\n" +
			"  tandem image import db.qcow2 db --disk data.qcow2 --mac 52:54:00:6b:3c:58 --memory 4G\n" +
			"  tandem image import debian-13-generic-riscv64.qcow2 debian --ssh-key ~/.ssh/id_ed25519.pub --size 10G\n" +
			"  tandem image import alpine.qcow2 ./alpine --boot uefi\n" +
			"  tandem image import disk.raw web --user-data web.yaml --hostname web --append 'loglevel=4'",
		Args: args(2, 2, "a file and a name or directory for the image"),
		ValidArgsFunction: func(c *cobra.Command, a []string, word string) ([]string, cobra.ShellCompDirective) {
			return nil, cobra.ShellCompDirectiveDefault
		},
		RunE: func(c *cobra.Command, a []string) (err error) {
			if err := cmp.Or(out.check(), imageSize(size, &o.Size)); err != nil {
				return err
			}
			switch o.Boot {
			case importer.BootAuto, importer.BootKernel, importer.BootUEFI, importer.BootBIOS:
			default:
				return usageError{fmt.Errorf("--boot %s: choose auto, kernel, uefi or bios", o.Boot)}
			}
			if err := cmp.Or(checkImportFirmware(o), checkImportModels(o), vmspec.CheckSize(client.Spec{Append: o.Append}, client.Spec{})); err != nil {
				return usageError{err}
			}
			if o.Hardware, err = hardware.parse(c.Flags()); err != nil {
				return usageError{err}
			}
			o.File = a[0]
			if o.Dir, err = newImage(a[1]); err != nil {
				return err
			}
			if o.Seed.SSHKeys, err = readKeyFiles(keys); err != nil {
				return err
			}
			if o.Seed.UserData, err = readUserData(userData, c.ErrOrStderr()); err != nil {
				return err
			}
			o.Archive.Progress = image.NewProgress(os.Stderr)
			img, err := importer.Import(c.Context(), o)
			return made(c, &out, a[1], img, err)
		},
	}
	f := c.Flags()
	f.StringVar((*string)(&o.Boot), "boot", string(importer.BootAuto), "how to boot: kernel (the one found on the disk), uefi (UEFI firmware; for RISC-V, OpenSBI and U-Boot), bios, or auto (kernel if tandem is sure of it, otherwise firmware)")
	f.StringVar(&o.Firmware, "firmware", "", "uefi or bios: like --boot, but take the disk for x86-64 even if nothing on it shows that")
	f.StringVar(&size, "size", "", "grow the first disk to this size; default: keep its size")
	f.StringArrayVar(&o.Disks, "disk", nil, "another disk of the machine; with a description, each of its disks in order, the boot disk first; may be repeated")
	f.BoolVar(&o.IgnoreOverlays, "ignore-overlays", false, "import a disk as it was at a snapshot, although an overlay beside it has newer data")
	f.StringVar(&o.Machine, "vm", "", "name of the machine to import, if an OVA or OVF file has several")
	f.StringVar((*string)(&o.Bus), "bus", "", "bus of an amd64 machine's disks: virtio, nvme or sata; default: virtio, unless the guest lacks its drivers")
	f.StringVar((*string)(&o.Model), "model", "", "model of an amd64 machine's network cards: virtio or e1000e; default: virtio, unless the guest lacks its drivers")
	hardware.add(f)
	f.StringVar(&o.Append, "append", "", "extra arguments for the kernel command line")
	f.BoolVar(&o.Fix, "fix", false, "add what an amd64 guest lacks at boot (disk drivers, the old names of its disks and network cards) without changing the disk")
	f.StringVar(&o.Seed.Hostname, "hostname", "", "host name of the guest, for cloud-init")
	f.StringArrayVar(&keys, "ssh-key", nil, "SSH public key, or a file of keys, for cloud-init's default user; may be repeated")
	f.StringVar(&userData, "user-data", "", "user data file for cloud-init: #cloud-config or a script")
	archiveFlags(f, &o.Archive)
	replaceFlags(f, &o.Archive)
	out.add(c)
	_ = c.RegisterFlagCompletionFunc("boot", cobra.FixedCompletions([]string{"auto", "kernel", "uefi", "bios"}, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func imagePullCommand() *cobra.Command {
	var o container.PullOptions
	var out output
	var size string
	c := &cobra.Command{
		Use:   "pull REFERENCE IMAGE [-- ARGUMENT...]",
		Short: "Create an image from a container image",
		Long: "Unpacks the layers of a container image for linux and --arch onto a disk, and adds a Debian kernel\n" +
			"and a small init. The init runs the image's program on the console, and ends the VM with that\n" +
			"program's exit status.\n\n" +
			"REFERENCE is docker://NAME[:TAG|@DIGEST] for a registry, or oci:DIRECTORY[:TAG] for an OCI layout.\n" +
			"Arguments after -- replace the image's own arguments to the program. Registry passwords are taken\n" +
			"from the configuration of docker or podman.",
		Example: "  tandem image pull docker://alpine:3.22 alpine -- /bin/sh\n" +
			"  tandem image pull docker://localhost:5000/web:1 web --env LOG=debug\n" +
			"  tandem image pull oci:./layout:latest ./web --size 4G",
		Args: func(c *cobra.Command, a []string) error {
			if n := c.ArgsLenAtDash(); n >= 0 {
				o.Command, a = a[n:], a[:n]
			}
			return args(2, 2, "a reference and a name or directory for the image")(c, a)
		},
		ValidArgsFunction: func(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
			return []string{"docker://", "oci:"}, cobra.ShellCompDirectiveNoSpace
		},
		RunE: func(c *cobra.Command, a []string) (err error) {
			if err := cmp.Or(out.check(), imageSize(size, &o.Size), checkArch(o.Archive.Arch)); err != nil {
				return err
			}
			o.Reference = a[0]
			if o.Dir, err = newImage(a[1]); err != nil {
				return err
			}
			o.Archive.Progress = image.NewProgress(os.Stderr)
			img, err := container.Pull(c.Context(), o)
			return made(c, &out, a[1], img, err)
		},
	}
	f := c.Flags()
	f.StringVar(&size, "size", "", "size of the disk; default: four times the size of the layers, and at least 1G")
	f.StringVar(&o.Hostname, "hostname", "tandem", "host name of the guest")
	f.StringArrayVar(&o.Env, "env", nil, "environment variable for the program, as NAME=VALUE; may be repeated")
	f.BoolVar(&o.Insecure, "insecure", false, "connect to the registry with plain HTTP, as is always done for a registry on this host")
	archFlags(c, &o.Archive)
	archiveFlags(f, &o.Archive)
	replaceFlags(f, &o.Archive)
	out.add(c)
	return c
}

func imageListCommand() *cobra.Command {
	var o output
	c := &cobra.Command{
		Use: "list", Aliases: []string{"ls"},
		Short:   "List the named images in the image store",
		Example: "  tandem image list\n  tandem image list --format json",
		Args:    args(0, 0, "no arguments"), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := o.check(); err != nil {
				return err
			}
			s, err := image.DefaultStore()
			if err != nil {
				return err
			}
			list, err := s.List()
			if err != nil {
				return err
			}
			if len(list) == 0 && o.format == "text" {
				fmt.Fprintf(c.ErrOrStderr(), "no images in %s: make one with tandem image build, pull or import\n", s.Dir)
				return nil
			}
			return o.print(c.OutOrStdout(), list, func(w io.Writer) { listImages(w, list) })
		},
	}
	o.add(c)
	return c
}

func listImages(w io.Writer, list []image.Entry) {
	fmt.Fprintln(w, "NAME\tKIND\tDISK\tUSED\tMADE\tARCH\tMADE OF")
	total := int64(0)
	for _, e := range list {
		total += e.Used
		if e.Problem != "" {
			fmt.Fprintf(w, "%s\tbroken\t\t%s\t\t\t%s\n", e.Name, image.Bytes(e.Used), e.Problem)
			continue
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\n", e.Name, e.Kind, image.Bytes(e.Disk), image.Bytes(e.Used), e.Made.Format("2006-01-02 15:04"), e.Arch, e.Source)
	}
	if len(list) > 1 {
		fmt.Fprintf(w, "\t\t\t%s\t\t\tin all\n", image.Bytes(total))
	}
}

func imageDeleteCommand() *cobra.Command {
	force := false
	var loss gate
	c := &cobra.Command{
		Use: "delete IMAGE...", Aliases: []string{"rm"},
		Short: "Delete images",
		Long: "Deletes images. If a guest has written to a disk, the command asks first. An image is not deleted while\n" +
			"a VM or a store on this host uses its disk. If a VM of the cluster boots from the image, --force is\n" +
			"required. Downloads for the image stay in the cache until you run tandem image prune.",
		Example: "  tandem image delete web\n  tandem image delete ./web old",
		Args:    args(1, 1000, "the names or directories of images"), ValidArgsFunction: imageNames,
		RunE: func(c *cobra.Command, a []string) error {
			s, err := image.DefaultStore()
			if err != nil {
				return err
			}
			for _, name := range a {
				if !force {
					if err := neededBy(c.Context(), name); err != nil {
						return err
					}
				}
				freed, err := s.Delete(name, func(disk string) (func() error, error) {
					release, err := holdDisk(disk)
					if err != nil {
						return nil, err
					}
					if last, is := debian.Modified(filepath.Dir(disk)); is {
						lost := fmt.Sprintf("all that was written to the disk of the image %s would be lost, most recently on %s", name, last.Local().Format("2006-01-02 15:04"))
						if err := loss.accept(c.Context(), c, lost); err != nil {
							return nil, errors.Join(err, release())
						}
					}
					return release, nil
				})
				if err != nil {
					return err
				}
				fmt.Fprintf(c.OutOrStdout(), "deleted %s, %s\n", name, image.Bytes(freed))
			}
			return nil
		},
	}
	c.Flags().BoolVar(&force, "force", false, "delete the image even if a VM of the cluster boots from it")
	loss.add(c, "accept the loss of what guests have written to the image's disks")
	return c
}

func imagePruneCommand() *cobra.Command {
	var cache string
	var all, dry bool
	var o output
	c := &cobra.Command{
		Use:   "prune",
		Short: "Remove unused downloads and leftover temporary files",
		Long: "Removes from the cache the packages that no named image uses, the indexes of older releases, and\n" +
			"incomplete downloads. It also removes files that interrupted commands left in the image store. The\n" +
			"images themselves are kept. Anything that is needed later is downloaded again.",
		Example: "  tandem image prune --dry-run\n  tandem image prune\n  tandem image prune --all",
		Args:    args(0, 0, "no arguments"), ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := o.check(); err != nil {
				return err
			}
			p, err := prune(c.Context(), cache, all, dry)
			if err != nil {
				return err
			}
			return o.print(c.OutOrStdout(), p, func(w io.Writer) {
				verb := "removed"
				if dry {
					verb = "would remove"
					for _, f := range p.Files {
						fmt.Fprintln(w, f)
					}
				}
				fmt.Fprintf(w, "%s %d files and directories, %s\n", verb, len(p.Files), image.Bytes(p.Bytes))
			})
		},
	}
	f := c.Flags()
	f.BoolVar(&all, "all", false, "empty the whole cache, including the images that tandem demo and the benchmark built")
	f.BoolVar(&dry, "dry-run", false, "only show what would be removed")
	f.StringVar(&cache, "cache", "", "directory for downloads; default: tandem in the user's cache directory")
	o.add(c)
	return c
}

func prune(ctx context.Context, cache string, all, dry bool) (debian.Pruned, error) {
	s, err := image.DefaultStore()
	if err != nil {
		return debian.Pruned{}, err
	}
	return debian.Prune(ctx, s, cache, all, dry, image.NewProgress(os.Stderr))
}
