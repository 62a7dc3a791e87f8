/** The firewall's entries for a guest's open connections go along with its state, so that another member lets them pass too. */
import { readFile, writeFile } from '../../../host/lanes/files.js';
import { ifPresent } from '../../../host/files/if-present.js';
import { runOk } from '../../../host/programs/process.js';
import type { ContainerSpec } from '../../spec/instance-spec.js';
import type { StateDirectory } from './state-directory.js';

const FILE = 'connections';
/** Enough for a full table. */
const BYTES_MAX = 256 * 1024 ** 2;

export async function saveConnections(sidecar: string, spec: ContainerSpec, state: StateDirectory): Promise<void> {
  const { meshAddresses = [] } = spec.state ?? {};
  if (meshAddresses.length === 0) return;
  const lines = await runOk([sidecar, 'connections', 'save', ...meshAddresses], { outputBytesMax: BYTES_MAX });
  if (lines !== '') await writeFile(state.file(FILE), lines);
}

/** Leaves out those of an address that the guest no longer has. */
export async function loadConnections(sidecar: string, spec: ContainerSpec, state: StateDirectory): Promise<void> {
  const { meshAddresses = [] } = spec.state ?? {};
  const input = await ifPresent(readFile(state.file(FILE)));
  if (input !== undefined) await runOk([sidecar, 'connections', 'load', ...meshAddresses], { input });
}
