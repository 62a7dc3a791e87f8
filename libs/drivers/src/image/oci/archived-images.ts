/** Which images an archive has. Docker lists them in `manifest.json`, an OCI layout in `index.json`. */
import { invalid } from '@incus/base/fault.js';
import { importedName } from '@incus/api/images/imported-images.js';
import { listOf, objectOf, textOf } from '../packing/runtime-config.js';
import type { ArchiveFiles, Blob } from './archive-files.js';
import { contentOf, factsOf, type ImageFacts, imageFor, imagesIn } from './oci-manifest.js';

const IMAGES_MAX = 64;
const LAYERS_MAX = 512;

export interface ArchivedImage {
  /** As `NAME:TAG`. */
  readonly tags: readonly string[];
  readonly config: Blob;
  readonly layers: readonly Blob[];
  readonly facts: ImageFacts;
}

/** With the names of files. */
interface Listed {
  readonly tags: readonly string[];
  readonly config: string;
  readonly layers: readonly string[];
}

type Fields = Readonly<Record<string, unknown>>;

const fileOf = (digest: unknown): string => `blobs/${textOf(digest, 'a digest').replace(':', '/')}`;

/** Of the versions of one image, it takes that for the host. @throws Fault */
export async function imagesOfArchive(files: ArchiveFiles, host: string): Promise<ArchivedImage[]> {
  const listed = files.has('manifest.json') ? await listedByDocker(files) : await listedInLayout(files, host);
  if (listed.length === 0) throw invalid('The archive has no image');
  const images: ArchivedImage[] = [];
  for (const one of listed) images.push(await imageOf(files, one));
  return images.filter(({ tags, facts }) => {
    const versions = images.filter((other) => other.tags.join() === tags.join()).map((other) => other.facts);
    return imageFor(host, versions).architecture === facts.architecture;
  });
}

async function imageOf(files: ArchiveFiles, { tags, config, layers }: Listed): Promise<ArchivedImage> {
  const configuration = objectOf(await files.json(config), 'the configuration');
  const layerIds = listOf(objectOf(configuration['rootfs'], 'rootfs')['diff_ids'], 'diff_ids', textOf);
  if (layerIds.length !== layers.length) throw invalid(`The image needs ${layerIds.length} layers, but the archive lists ${layers.length}`);
  if (layers.length > LAYERS_MAX) throw invalid(`The image has more than ${LAYERS_MAX} layers`);
  return {
    tags: [...new Set(few(tags).flatMap((tag) => importedName(tag) ?? []))],
    config: files.get(config),
    layers: layers.map((name) => files.get(name)),
    facts: factsOf(JSON.stringify(configuration)),
  };
}

function few<T>(entries: readonly T[]): readonly T[] {
  if (entries.length > IMAGES_MAX) throw invalid(`The archive has more than ${IMAGES_MAX} images or tags. Save fewer at once`);
  return entries;
}

async function listedByDocker(files: ArchiveFiles): Promise<Listed[]> {
  return few(listOf(await files.json('manifest.json'), 'manifest.json', objectOf)).map((entry) => ({
    tags: listOf(entry['RepoTags'], 'RepoTags', textOf),
    config: textOf(entry['Config'], 'Config'),
    layers: listOf(entry['Layers'], 'Layers', textOf),
  }));
}

async function listedInLayout(files: ArchiveFiles, host: string): Promise<Listed[]> {
  const index = objectOf(await files.json('index.json'), 'index.json');
  const listed: Listed[] = [];
  for (const entry of few(listOf(index['manifests'], 'manifests', objectOf))) {
    // An attestation has the system "unknown".
    if ((objectOf(entry['platform'], 'a platform')['os'] ?? 'linux') !== 'linux') continue;
    const manifest = await manifestOf(files, entry, host);
    listed.push({
      tags: tagsOf(objectOf(entry['annotations'], 'annotations')),
      layers: contentOf(JSON.stringify(manifest)).layers.map(({ digest }) => fileOf(digest)),
      config: fileOf(objectOf(manifest['config'], 'config')['digest']),
    });
  }
  return listed;
}

/** An index also names the platforms that were not saved. */
async function manifestOf(files: ArchiveFiles, entry: Fields, host: string): Promise<Fields> {
  const document = objectOf(await files.json(fileOf(entry['digest'])), 'a manifest');
  if (document['manifests'] === undefined) return document;
  const saved = imagesIn(JSON.stringify(document)).filter(({ digest }) => files.has(fileOf(digest)));
  return objectOf(await files.json(fileOf(imageFor(host, saved).digest)), 'a manifest');
}

/** Some tools write only the tag, such as `latest`, which names no image. */
function tagsOf(annotations: Fields): string[] {
  const name = textOf(annotations['io.containerd.image.name'] ?? annotations['org.opencontainers.image.ref.name'], 'a name');
  return /[:/]/.test(name) ? [name] : [];
}
