import type { ConfigMap } from '@incus/api/values/config-map.js';
import { isFalse, isTrue } from '@incus/api/values/go-text.js';

export const FIRMWARE = {
  secure: { label: 'UEFI with Secure Boot', keys: { 'security.secureboot': 'true', 'security.csm': 'false' } },
  uefi: { label: 'UEFI', keys: { 'security.secureboot': 'false', 'security.csm': 'false' } },
  bios: { label: 'Legacy BIOS', keys: { 'security.secureboot': 'false', 'security.csm': 'true' } },
} as const;

export type Firmware = keyof typeof FIRMWARE;

/** @param config With the keys of the profiles. */
export const firmwareOf = (config: ConfigMap): Firmware =>
  isTrue(config['security.csm']) ? 'bios' : isFalse(config['security.secureboot']) ? 'uefi' : 'secure';
