import { run } from '../programs/process.js';

/** What a driver says about a port; absent where it does not. Numbers are the kernel's (linux/ethtool.h). */
export interface EthtoolPort {
  readonly link?: boolean;
  /** The address burnt in, whatever the interface has now. */
  readonly address?: string;
  /** Mbit/s; all bits set when unknown. */
  readonly speed?: number;
  readonly duplex?: number;
  readonly port?: number;
  readonly autoneg?: number;
  readonly transceiver?: number;
  /** Link modes as a bitmap of 32-bit words, lowest first. */
  readonly supported?: readonly number[];
  readonly firmware?: string;
}

/** Asks about several interfaces at once. Without the native helper nothing is known. */
export async function askEthtool(sidecarPath: string | undefined, interfaces: readonly string[]): Promise<Map<string, EthtoolPort>> {
  if (sidecarPath === undefined || interfaces.length === 0) return new Map();
  const result = await run([sidecarPath, 'ethtool', ...interfaces]).catch(() => undefined);
  if (result?.exitCode !== 0) return new Map();
  const lines = result.stdout.split('\n');
  return new Map(interfaces.map((name, index) => [name, JSON.parse(lines[index] || '{}') as EthtoolPort]));
}

const MODES: readonly (readonly [bit: number, name: string])[] = [
  [0, '10baseT/Half'],
  [1, '10baseT/Full'],
  [2, '100baseT/Half'],
  [3, '100baseT/Full'],
  [4, '1000baseT/Half'],
  [5, '1000baseT/Full'],
  [12, '10000baseT/Full'],
  [15, '2500baseX/Full'],
  [17, '1000baseKX/Full'],
  [18, '10000baseKX4/Full'],
  [19, '10000baseKR/Full'],
  [21, '20000baseMLD2/Full'],
  [22, '20000baseKR2/Full'],
  [23, '40000baseKR4/Full'],
  [24, '40000baseCR4/Full'],
  [25, '40000baseSR4/Full'],
  [26, '40000baseLR4/Full'],
  [27, '56000baseKR4/Full'],
  [28, '56000baseCR4/Full'],
  [29, '56000baseSR4/Full'],
  [30, '56000baseLR4/Full'],
  [31, '25000baseCR/Full'],
  [32, '25000baseKR/Full'],
  [33, '25000baseSR/Full'],
  [34, '50000baseCR2/Full'],
  [35, '50000baseKR2/Full'],
  [36, '100000baseKR4/Full'],
  [37, '100000baseSR4/Full'],
  [38, '100000baseCR4/Full'],
  [39, '100000baseLR4_ER4/Full'],
  [40, '50000baseSR2/Full'],
  [41, '1000baseX/Full'],
  [42, '10000baseCR/Full'],
  [43, '10000baseSR/Full'],
  [44, '10000baseLR/Full'],
  [45, '10000baseLRM/Full'],
  [46, '10000baseER/Full'],
  [47, '2500baseT/Full'],
  [48, '5000baseT/Full'],
];

const PORTS: readonly (readonly [bit: number, name: string])[] = [
  [7, 'twisted pair'],
  [8, 'AUI'],
  [9, 'media-independent'],
  [10, 'fibre'],
  [11, 'BNC'],
  [16, 'backplane'],
];

const has = (bitmap: readonly number[], bit: number): boolean => (((bitmap[bit >> 5] ?? 0) >>> (bit & 31)) & 1) === 1;

export const supportedModes = (bitmap: readonly number[]): string[] => MODES.filter(([bit]) => has(bitmap, bit)).map(([, name]) => name);
export const supportedPorts = (bitmap: readonly number[]): string[] => PORTS.filter(([bit]) => has(bitmap, bit)).map(([, name]) => name);

const PORT_TYPES: Readonly<Record<number, string>> = {
  0: 'twisted pair',
  1: 'AUI',
  2: 'media-independent',
  3: 'fibre',
  4: 'BNC',
  5: 'direct attach',
  0xef: 'none',
  0xff: 'other',
};
export const portType = (code: number): string | undefined => PORT_TYPES[code];

const TRANSCEIVERS: Readonly<Record<number, string>> = { 0: 'internal', 1: 'external' };
export const transceiverType = (code: number): string | undefined => TRANSCEIVERS[code];

const DUPLEX: Readonly<Record<number, string>> = { 0: 'half', 1: 'full' };
export const duplexName = (code: number): string | undefined => DUPLEX[code];
