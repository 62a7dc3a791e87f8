/** `/1.0/profiles`. Fields are in the order of the contract. */

import type { ConfigMap, DevicesMap } from '../values/config-map.js';

export interface ProfilesPost extends ProfilePut {
  name: string;
}

export interface ProfilePost {
  name: string;
}

export interface ProfilePut {
  config: ConfigMap;
  description: string;
  devices: DevicesMap;
}

export interface Profile extends ProfilePut {
  name: string;
  used_by: string[];
  project: string;
}
