/** `/1.0/network-zones`. Fields are in Incus' order. */

import type { ConfigMap } from '../values/config-map.js';

export interface NetworkZonesPost extends NetworkZonePut {
  name: string;
}

export interface NetworkZonePut {
  description: string;
  config: ConfigMap;
}

export interface NetworkZone extends NetworkZonePut {
  name: string;
  used_by: string[];
  project: string;
}

export interface NetworkZoneRecordsPost extends NetworkZoneRecordPut {
  name: string;
}

export interface NetworkZoneRecordPut {
  description: string;
  /** Null when none were ever given. */
  entries: NetworkZoneRecordEntry[] | null;
  config: ConfigMap;
}

export interface NetworkZoneRecordEntry {
  type: string;
  ttl?: number;
  value: string;
}

export interface NetworkZoneRecord extends NetworkZoneRecordPut {
  name: string;
}
