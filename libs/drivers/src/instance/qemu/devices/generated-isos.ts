import { join } from 'node:path';
import { Fault } from '@incus/base/fault.js';
import { ifInstalled } from '../../../host/files/if-present.js';
import { run } from '../../../host/programs/process.js';
import { isImportedGuest } from '../../../image/foreign/imported-guest.js';
import type { VmSpec } from '../../spec/instance-spec.js';
import { mkdir, rm, writeFile } from '../../../host/lanes/files.js';

/** Programs that write ISO images and take the same options. */
export const DISC_PROGRAMS = [['genisoimage'], ['mkisofs'], ['xorriso', '-as', 'mkisofs']] as const;

/** Guests look for CD-ROMs by these labels. */
const LABELS = { agent: 'incus-agent', 'cloud-init': 'cidata' } as const;

/**
 * Generates the ISO for a disk whose source is `agent:config` or `cloud-init:config`.
 * @param agentFolder The content of the agent's ISO. @returns Its path.
 */
export async function makeIso(
  kind: keyof typeof LABELS,
  { spec, runFolder, agentFolder }: { readonly spec: VmSpec; readonly runFolder: string; readonly agentFolder: string | undefined },
): Promise<string> {
  const disc = join(runFolder, `${kind}.iso`);
  // A guest may still be reading the previous ISO.
  await rm(disc, { force: true });
  if (kind === 'agent') {
    if (agentFolder === undefined) throw new Fault('invalid', 'This server has no agent for VMs: remove the disk "agent:config"');
    await writeIso(LABELS.agent, agentFolder, disc);
    return disc;
  }
  const seed = join(runFolder, 'seed');
  await rm(seed, { recursive: true, force: true });
  await mkdir(seed, { mode: 0o700 });
  for (const [name, text] of Object.entries(seedOf(spec))) if (text !== '') await writeFile(join(seed, name), text, { mode: 0o600 });
  await writeIso(LABELS['cloud-init'], seed, disc);
  return disc;
}

/** Files of cloud-init's NoCloud source. */
export function seedOf({ name, config }: Pick<VmSpec, 'name' | 'config'>): Readonly<Record<string, string>> {
  const text = (key: string): string => config[`cloud-init.${key}`] ?? config[`user.${key}`] ?? '';
  const nothing = '#cloud-config\n{}\n';
  // Other guests keep the id that they know: with a new one, cloud-init would replace their SSH host keys.
  const id = (isImportedGuest(config) ? config['volatile.cloud-init.instance-id'] : undefined) ?? name;
  return {
    // Quoted: a name may look like a number.
    'meta-data': `instance-id: "${id}"\nlocal-hostname: "${name}"\n${config['user.meta-data'] ?? ''}\n`,
    'user-data': text('user-data') || nothing,
    'vendor-data': text('vendor-data') || nothing,
    'network-config': text('network-config'),
  };
}

async function writeIso(label: string, folder: string, disc: string): Promise<void> {
  for (const program of DISC_PROGRAMS) {
    const result = await ifInstalled(run([...program, '-quiet', '-joliet', '-rock', '-volid', label, '-output', disc, folder]));
    // Not installed: try the next program.
    if (result === undefined) continue;
    if (result.exitCode === 0) return;
    throw new Fault('internal', `Failed to generate the ISO "${label}": ${result.stderr.trim()}`);
  }
  throw new Fault('invalid', 'Generated ISOs need genisoimage: install the package "genisoimage"');
}
