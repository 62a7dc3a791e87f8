import { join, posix } from 'node:path';
import { type OciReference, toolComplaint } from '@incus/api/images/oci-reference.js';
import { invalid } from '@incus/base/fault.js';
import { WRITES_TREES } from '../../host/programs/confinement.js';
import { run, runOk, sandbox, type ProcessOptions, TRANSFER } from '../../host/programs/process.js';
import { RUNTIME_CONFIG } from '../archive/archive-policy.js';
import { packSplitImage } from '../packing/image-pack.js';
import type { ReceivedImage } from '../packing/image-upload.js';
import {
  ENTRYPOINT_ANNOTATION,
  HEALTH_CHECK_ANNOTATION,
  OWN_HOME_ANNOTATION,
  textOf,
  listOf,
  objectOf,
  parseRuntimeConfig,
  VOLUMES_ANNOTATION,
} from '../packing/runtime-config.js';
import { checkLayers } from './layer-check.js';
import { contentOf, factsOf, type ImageFacts, imageFor, imagesIn } from './oci-manifest.js';
import { LAYOUT_TAG, type Skopeo } from './skopeo.js';
import type { DiskRoom } from '../archive/disk-room.js';
import { mkdir, mkdtemp, open, readFile, rm, utimes, writeFile } from '../../host/lanes/files.js';

export interface Conversion {
  /** For `metadata.yaml`. */
  readonly properties: Readonly<Record<string, string>>;
  /** Of an archive, which can be smaller than its layers. */
  readonly receivedBytes?: number;
  readonly sidecarPath: string;
  readonly stagingFolder: string;
  /** For the layers, and for the tree that they unpack to. */
  readonly room: DiskRoom;
  readonly onProgress: (step: string, bytes: number, total: number | undefined) => void;
  readonly signal: AbortSignal;
}

export interface PullRequest extends Conversion {
  /** With the digest of a manifest. */
  readonly image: OciReference;
  /** The host's architecture. */
  readonly host: string;
}

/** The lookup of the image's user reads its /etc/passwd, which may be a pipe. */
const CONFIGURE_MS = 30_000;

/**
 * Downloads an OCI image and converts it to a split image as Incus stores it: `metadata.yaml` and `config.json`, and the root file system.
 * A failure leaves nothing behind.
 *
 * @throws Fault
 */
export async function pullOciImage(skopeo: Skopeo, request: PullRequest): Promise<ReceivedImage> {
  const { image, room, onProgress, signal } = request;
  const { bytes } = contentOf(await skopeo.manifest(image, signal));
  room.take(bytes);
  const facts = imageFor(request.host, [factsOf(await skopeo.configuration(image, signal))]);
  return convertOciImage(request, facts, (layout) =>
    skopeo.copy(image, layout, { bytes, signal, onProgress: (arrived) => onProgress('layers', arrived, bytes) }),
  );
}

/** @param writeLayout Creates an OCI layout with the image as {@link LAYOUT_TAG}. @throws Fault */
export async function convertOciImage(
  request: Conversion,
  facts: ImageFacts,
  writeLayout: (layout: string) => Promise<void>,
): Promise<ReceivedImage> {
  const folder = await mkdtemp(join(request.stagingFolder, 'incus_build_'));
  try {
    const work = join(folder, 'work');
    const [layout, volume] = [join(work, 'layout'), join(work, 'volume')];
    await mkdir(volume, { recursive: true });
    await writeLayout(layout);
    await unpack(request, work, layout, volume);
    await completeConfig(join(volume, RUNTIME_CONFIG), facts);
    const packed = await pack(request, facts, volume, folder);
    await rm(work, { recursive: true });
    return packed;
  } catch (error) {
    await rm(folder, { recursive: true, force: true });
    throw error;
  }
}

/** umoci can write only in `work`, where it follows no link and opens no device. */
async function unpack(
  { sidecarPath, room, signal, receivedBytes = Infinity }: Conversion,
  work: string,
  layout: string,
  volume: string,
): Promise<void> {
  const blob = (digest: string): string => join(layout, 'blobs', digest.replace(':', '/'));
  const [copied] = listOf(
    objectOf(JSON.parse(await readFile(join(layout, 'index.json'), 'utf8')), 'index')['manifests'],
    'index',
    objectOf,
  );
  const manifest = await readFile(blob(String(copied?.['digest'])), 'utf8');
  if (imagesIn(manifest)[0]?.architecture !== '') throw invalid('The index of the image names another index, which is not supported');
  const { layers, bytes } = contentOf(manifest);
  const unpackedBytes = await checkLayers(
    layers.map(({ digest }) => blob(digest)),
    Math.min(bytes, receivedBytes),
    work,
    signal,
  );
  room.take(unpackedBytes);
  const rootfs = join(volume, 'rootfs');
  const confinement = { user: 'root', capabilities: WRITES_TREES, trees: [work] } as const;
  const prefix = (await sandbox.lack()) === undefined ? [] : [sidecarPath, 'enclose', work];
  const umoci = async (deadline: ProcessOptions, command: string, ...words: readonly string[]): Promise<void> => {
    const argv = ['umoci', 'raw', command, `--image=${layout}:${LAYOUT_TAG}`, ...words] as const;
    const { exitCode, stderr } = await run(argv, { ...deadline, signal, prefix, confinement, env: { PATH: process.env['PATH'] ?? '' } });
    if (exitCode !== 0)
      throw invalid(`Failed to unpack the image: ${toolComplaint(stderr).replaceAll(work, '') || `exit status ${exitCode}`}`);
  };
  await umoci(TRANSFER, 'unpack', '--keep-dirlinks', rootfs);
  await runOk([sidecarPath, 'nodes', rootfs], { ...TRANSFER, signal });
  await umoci({ timeoutMs: CONFIGURE_MS }, 'runtime-config', `--rootfs=${rootfs}`, join(volume, RUNTIME_CONFIG));
}

/**
 * Adds the health check, and brings back the image's `HOME`, which umoci replaces by that of the user.
 * It removes the tmpfs that umoci gives each VOLUME: a stock server would mount them, and lose their data.
 */
async function completeConfig(path: string, { volumes, entrypoint, environment, healthCheck, created }: ImageFacts): Promise<void> {
  const config = objectOf(JSON.parse(await readFile(path, 'utf8')), RUNTIME_CONFIG);
  const volumePaths = new Set(volumes.map((volume) => posix.resolve('/', volume)));
  const command = objectOf(config['process'], 'process');
  const home = environment.findLast((variable) => /^HOME=./.test(variable));
  const converted = listOf(command['env'], 'process.env', textOf);
  const env = home === undefined ? converted : [...converted.filter((variable) => !variable.startsWith('HOME=')), home];
  const text = JSON.stringify({
    ...config,
    process: { ...command, env },
    root: { path: 'rootfs' },
    mounts: listOf(config['mounts'], 'mounts', objectOf).filter(
      (mount) => !volumePaths.has(posix.resolve('/', String(mount['destination']))),
    ),
    annotations: {
      ...objectOf(config['annotations'], 'annotations'),
      [VOLUMES_ANNOTATION]: JSON.stringify([...volumePaths]),
      [ENTRYPOINT_ANNOTATION]: String(entrypoint.length),
      [OWN_HOME_ANNOTATION]: String(home !== undefined),
      [HEALTH_CHECK_ANNOTATION]: healthCheck === undefined ? undefined : JSON.stringify(healthCheck),
    },
  });
  parseRuntimeConfig(text);
  await writeFile(path, text);
  await utimes(path, created, created);
}

async function pack(request: Conversion, facts: ImageFacts, volumePath: string, folder: string): Promise<ReceivedImage> {
  const { architecture, created } = facts;
  const [metadataPath, rootfsPath] = [join(folder, 'metadata'), join(folder, 'rootfs')];
  const packed = await packSplitImage({
    ...{ volumePath, compression: 'gzip -2', target: metadataPath, rootfsTarget: rootfsPath, signal: request.signal },
    metadata: { architecture, creation_date: created, expiry_date: 0, properties: { architecture, ...request.properties }, templates: {} },
    onProgress: (bytes) => request.onProgress('converting', bytes, undefined),
  });
  // The record of the image must not outlive its files in a power cut.
  for (const path of [metadataPath, rootfsPath]) {
    const file = await open(path, 'r');
    try {
      await file.datasync();
    } finally {
      await file.close();
    }
  }
  return { ...packed, kind: 'split', metadataPath, rootfsPath, rootfsPart: 'rootfs', filename: '', folder };
}
