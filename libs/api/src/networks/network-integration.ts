/** `/1.0/network-integrations`. Fields are in Incus' order. */

import type { ConfigMap } from '../values/config-map.js';

export interface NetworkIntegrationsPost extends NetworkIntegrationPut {
  name: string;
  type: string;
}

export interface NetworkIntegrationPut {
  description: string;
  config: ConfigMap;
}

export interface NetworkIntegration extends NetworkIntegrationPut {
  name: string;
  type: string;
  used_by: string[];
}

export interface NetworkIntegrationPost {
  name: string;
}
