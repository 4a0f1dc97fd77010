// SPDX-License-Identifier: Apache-2.0

package machine

// FirmwareVersion is the first machine version in which an x86-64 guest has a UUID and can boot through firmware.
const FirmwareVersion = 13
