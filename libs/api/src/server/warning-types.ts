/** Kinds of warnings. The numbers are those of Incus, where they are in the database and in `/internal/debug/warnings`. */

export type WarningStatus = 'new' | 'acknowledged' | 'resolved';

interface WarningType {
  readonly code: number;
  readonly text: string;
  readonly severity: 'low' | 'moderate' | 'high';
  /** It reports something that has happened, not a state. So it is never resolved, and each occurrence makes it new again. */
  readonly isLasting?: true;
}

const low = (code: number, text: string): WarningType => ({ code, text, severity: 'low' });
const high = (code: number, text: string): WarningType => ({ code, text, severity: 'high' });
const lasting = (code: number, text: string): WarningType => ({ ...high(code, text), isLasting: true });

export const WARNING_TYPES = {
  undefined: low(0, 'Undefined warning'),
  missingBlkio: low(1, "Couldn't find the CGroup blkio"),
  missingBlkioWeight: low(2, "Couldn't find the CGroup blkio.weight"),
  missingCpu: low(3, "Couldn't find the CGroup CPU controller"),
  missingCpuset: low(4, "Couldn't find the CGroup CPUset controller"),
  missingCpuacct: low(5, "Couldn't find the CGroup CPUacct controller"),
  missingDevices: low(6, "Couldn't find the CGroup devices controller"),
  missingFreezer: low(7, "Couldn't find the CGroup freezer controller"),
  missingHugetlb: low(8, "Couldn't find the CGroup hugetlb controller"),
  missingMemory: low(9, "Couldn't find the CGroup memory controller"),
  missingPids: low(11, "Couldn't find the CGroup pids controller"),
  missingSwap: low(12, "Couldn't find the CGroup memory swap accounting"),
  timeSkew: low(13, 'Time skew detected between leader and local'),
  appArmorNotAvailable: low(14, 'AppArmor support has been disabled'),
  missingVirtiofsd: low(15, 'Missing virtiofsd'),
  dnsmasqWithoutAppArmor: low(16, 'Skipping AppArmor for dnsmasq due to raw.dnsmasq being set'),
  largeIpv6Prefix: low(17, "IPv6 networks with a prefix larger than 64 aren't properly supported by dnsmasq"),
  bridgeNetfilterNotEnabled: low(18, 'Proxy bridge netfilter not enabled'),
  networkUnavailable: high(19, 'Network unavailable'),
  offlineMember: low(20, 'Offline cluster member'),
  autostartFailure: low(21, 'Failed to autostart instance'),
  instanceTypeNotOperational: low(22, 'Instance type not operational'),
  storagePoolUnavailable: high(23, 'Storage pool unavailable'),
  clusterCertificateNotUpdated: low(24, 'Unable to update cluster certificate'),
  // Not of Incus, and far from its numbers.
  forwardingBlocked: high(1000, 'Another firewall drops traffic of instances'),
  uplinkDown: high(1001, 'The interface of a network has no connection'),
  firewallUnchanged: high(1002, 'The rules of another firewall could not be changed'),
  proxyClosed: high(1003, 'Another firewall closes the HTTPS port of routes'),
  proxyBlocked: high(1004, 'Another firewall drops traffic of routes'),
  softwareEmulation: low(1010, 'Virtual machine runs without KVM'),
  secureBootWithoutKeys: low(1015, 'Secure Boot is not enforced'),
  guestFailing: high(1016, 'A VM is paused or fails'),
  memoryNotReleased: low(1017, 'A VM has more memory than its limit'),
  diskReleased: low(1018, 'A guest gave up a disk'),
  limitIgnored: low(1019, 'A limit has no effect'),
  deviceNodesRemoved: low(1020, 'Device nodes were removed from a volume'),
  changeNotApplied: high(1030, 'A saved change is not in effect'),
  tooFewReady: low(1113, 'Too few instances are kept ready'),
  egressGatewayDown: high(1116, 'The egress gateway is down'),
  hostRepaired: { code: 1032, text: 'An outside change of the host was repaired', severity: 'moderate' },
  differencesFound: high(1033, 'The server differs from the database'),
  diskFull: high(1031, 'The disk of the database is full'),
  acmeFailed: high(1048, 'No certificate from the ACME CA'),
  openFgaWithoutTags: low(1049, 'The OpenFGA model has no security tags'),
  backupFailed: high(1050, 'A scheduled backup failed or is overdue'),
  serverBackupIncomplete: low(1059, 'The backup of the server lacks current settings of a member'),
  failedOver: lasting(1060, 'An instance was started from a copy'),
  guestFrozen: lasting(1061, 'An instance was frozen by the fence'),
  guestKilled: lasting(1062, 'An instance was killed by the fence'),
  recoveryFailed: lasting(1063, 'An interrupted change could not be recovered'),
  guestCrashed: high(1064, 'An instance has crashed'),
  stackPolicyMerged: low(1133, 'The services of a stack were protected differently'),
  stackStays: high(1134, 'A stack stays on a member that does not reach its pool'),
  floatingAddressNotHeld: high(1080, 'A floating address cannot be held'),
  nicMtuDiffers: high(1081, 'Running instances do not have the MTU of their network'),
  watchdogNotArmed: high(1070, 'The watchdog of the host is not in use'),
} as const satisfies Record<string, WarningType>;

export type WarningKind = keyof typeof WARNING_TYPES;

const BY_CODE: ReadonlyMap<number, WarningKind> = new Map(
  (Object.keys(WARNING_TYPES) as WarningKind[]).map((kind) => [WARNING_TYPES[kind].code, kind]),
);

export const warningKindOf = (code: number): WarningKind | undefined => BY_CODE.get(code);

export const isLastingWarning = (kind: WarningKind | undefined): boolean => kind !== undefined && 'isLasting' in WARNING_TYPES[kind];

/** What a warning may be about. Their numbers, too, are those of Incus. */
export const WARNING_ENTITIES = {
  container: 0,
  image: 1,
  profile: 2,
  project: 3,
  certificate: 4,
  instance: 5,
  network: 8,
  networkAcl: 9,
  node: 10,
  storagePool: 12,
  storageVolume: 13,
} as const;

export type WarningEntity = keyof typeof WARNING_ENTITIES;
