/** `/1.0/instances/{name}/state`. Sizes in bytes, times in nanoseconds. Fields are in the order of the contract. */

import type { InstanceEnd } from './instance-end.js';

/** `PUT /1.0/instances/{name}/state`. */
export interface InstanceStatePut {
  action: string;
  /** Seconds before giving up; negative takes the default. */
  timeout: number;
  force: boolean;
  stateful: boolean;
}

/** `GET /1.0/instances/{name}/state`. */
export interface InstanceState {
  status: string;
  status_code: number;
  disk: Record<string, InstanceStateDisk> | null;
  memory: InstanceStateMemory;
  network: Record<string, InstanceStateNetwork> | null;
  pid: number;
  processes: number;
  cpu: InstanceStateCpu;
  /** RFC 3339; the zero time when stopped. Extension `instance_state_started_at`. */
  started_at: string;
  /** Virtual machines only. Extension `instances_state_os_info`. */
  os_info: InstanceStateOSInfo | null;
  /** Not of Incus. Why a running VM is paused or fails, or which disk of an instance does not answer, and what to do. Absent while it works. */
  x_problem?: string;
  /** Not of Incus. Absent unless the instance runs and has a health check. Extension `x_health_checks`. */
  x_health?: InstanceHealth;
  /** Not of Incus. Why it last stopped or restarted. Extension `x_instance_ends`. */
  x_last_end?: InstanceEnd;
}

export interface InstanceHealth {
  status: 'starting' | 'healthy' | 'unhealthy';
  /** When it got this status. */
  since: string;
  /** Failed checks in a row, without those of the start period. */
  failures: number;
  /** Null before the first check has ended. */
  last_check: InstanceHealthResult | null;
}

export interface InstanceHealthResult {
  at: string;
  duration_ms: number;
  passed: boolean;
  /** One line, such as `exit status 1`. */
  message: string;
  /** The first KiB that a command printed. */
  output: string;
}

export interface InstanceStateDisk {
  usage: number;
  total: number;
}

export interface InstanceStateCpu {
  /** Nanoseconds of CPU time used. */
  usage: number;
  /** Nanoseconds of CPU time per second the instance may use. */
  allocated_time: number;
}

export interface InstanceStateMemory {
  usage: number;
  usage_peak: number;
  total: number;
  swap_usage: number;
  swap_usage_peak: number;
}

export interface InstanceStateNetwork {
  addresses: InstanceStateNetworkAddress[];
  counters: InstanceStateNetworkCounters;
  hwaddr: string;
  host_name: string;
  mtu: number;
  state: string;
  type: string;
}

export interface InstanceStateNetworkAddress {
  family: string;
  address: string;
  netmask: string;
  scope: string;
}

export interface InstanceStateNetworkCounters {
  bytes_received: number;
  bytes_sent: number;
  packets_received: number;
  packets_sent: number;
  errors_received: number;
  errors_sent: number;
  packets_dropped_outbound: number;
  packets_dropped_inbound: number;
}

export interface InstanceStateOSInfo {
  os: string;
  os_version: string;
  kernel_version: string;
  hostname: string;
  fqdn: string;
}

/** Action on `PUT /1.0/instances/{name}/state`. */
export type InstanceAction = 'start' | 'stop' | 'restart' | 'freeze' | 'unfreeze';
