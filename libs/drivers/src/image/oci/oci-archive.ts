import { join } from 'node:path';
import { invalid } from '@incus/base/fault.js';
import { mkdir, writeFile } from '../../host/lanes/files.js';
import { change, runStep, tolerating } from '../../host/lanes/steps.js';
import { ByteSource } from '../archive/byte-source.js';
import { knownPacking, readMagic } from '../archive/compression.js';
import { blocksOf } from '../archive/sparse-file.js';
import { Staging, type StagingOptions } from '../foreign/staging.js';
import type { ReceivedImage } from '../packing/image-upload.js';
import { decompressorOf } from '../archive/archive-stream.js';
import { ArchiveFiles, type Blob, blobAt } from './archive-files.js';
import { type ArchivedImage, imagesOfArchive } from './archived-images.js';
import { expansionLimit } from './layer-check.js';
import { type Conversion, convertOciImage } from './oci-conversion.js';
import { LAYOUT_TAG } from './skopeo.js';

const MEDIA = 'application/vnd.oci.image';

/** The check of a layer must read the same bytes as umoci. @throws Fault `invalid` */
async function plainTar(layer: Blob): Promise<Blob> {
  if ((await decompressorOf(layer.path)) !== undefined) throw invalid('A layer of the image has an unsupported compression');
  return layer;
}

/** An uploaded archive of OCI images. All that it writes is in the directory of the upload, which the caller removes. */
export class OciArchive {
  private constructor(
    readonly images: readonly ArchivedImage[],
    private readonly upload: ReceivedImage,
    private readonly staging: Staging,
    private readonly admit: (bytes: number) => void,
  ) {}

  /** @param host Its architecture. @throws Fault */
  static async open(upload: ReceivedImage, host: string, options: Omit<StagingOptions, 'folder'>): Promise<OciArchive> {
    const folder = join(upload.folder, 'archive');
    await mkdir(folder, { mode: 0o700 });
    const staging = new Staging({ ...options, folder });
    const admit = await expansionLimit(upload.sizeBytes, folder);
    const files = await ArchiveFiles.unpack(upload.metadataPath, staging, admit);
    return new OciArchive(await imagesOfArchive(files, host), upload, staging, admit);
  }

  /** @throws Fault */
  convert(image: ArchivedImage, conversion: Omit<Conversion, 'stagingFolder'>): Promise<ReceivedImage> {
    const request = { ...conversion, stagingFolder: this.upload.folder, receivedBytes: this.upload.sizeBytes };
    return convertOciImage(request, image.facts, (layout) => this.writeLayout(image, layout));
  }

  /** umoci checks the layers against the digests in the configuration. */
  private async writeLayout(image: ArchivedImage, layout: string): Promise<void> {
    await mkdir(join(layout, 'blobs/sha256'), { recursive: true });
    const add = async ({ path, digest, size }: Blob, type: string): Promise<object> => {
      await runStep(tolerating('EEXIST', change.link(path, join(layout, 'blobs', digest.replace(':', '/')))));
      return { mediaType: `${MEDIA}.${type}`, digest, size };
    };
    const layers: object[] = [];
    for (const layer of image.layers) {
      const packing = knownPacking(await readMagic(layer.path));
      if (packing?.extension === '.tar.gz') layers.push(await add(layer, 'layer.v1.tar+gzip'));
      else
        layers.push(
          await add(await plainTar(packing?.decompressor === undefined ? layer : await this.decompressed(layer)), 'layer.v1.tar'),
        );
    }
    const manifest = this.staging.newPath();
    await writeFile(manifest, JSON.stringify({ schemaVersion: 2, config: await add(image.config, 'config.v1+json'), layers }));
    const annotations = { 'org.opencontainers.image.ref.name': LAYOUT_TAG };
    const manifests = [{ ...(await add(await blobAt(manifest), 'manifest.v1+json')), annotations }];
    await writeFile(join(layout, 'index.json'), JSON.stringify({ schemaVersion: 2, manifests }));
    await writeFile(join(layout, 'oci-layout'), JSON.stringify({ imageLayoutVersion: '1.0.0' }));
  }

  /** umoci knows only gzip. */
  private decompressed({ path, size }: Blob): Promise<Blob> {
    return this.staging.read({ file: path }, size, async (chunks, report) =>
      blobAt(await this.staging.save(blocksOf(new ByteSource(this.admitted(chunks))), report)),
    );
  }

  private async *admitted(chunks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
    for await (const chunk of chunks) {
      this.admit(chunk.length);
      yield chunk;
    }
  }
}
