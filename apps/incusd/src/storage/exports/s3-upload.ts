import { createHash } from 'node:crypto';
import { Fault } from '@incus/base/fault.js';
import type { ExportDestination } from './export-destination.js';
import { elementOf, type S3Object, type S3Request } from './s3-object.js';

const MIB = 1024 * 1024;
/** The limit of S3. */
const PARTS_MAX = 10_000;
/** The size of a backup is unknown before its end. Parts are small for the first 78 GiB, and then large enough for 703 GiB. */
const partBytes = (index: number): number => (index < PARTS_MAX / 2 ? 16 : 128) * MIB;
const ABORT_MS = 20_000;
const NOTHING = Buffer.alloc(0);

/** Uploads a backup with one part in memory at a time. The object appears, or replaces an older one, at {@link finish}. */
export class S3Upload implements ExportDestination {
  private part = NOTHING;
  private filled = 0;
  private hash = createHash('sha256');
  private uploadId = '';
  private readonly etags: string[] = [];

  constructor(private readonly object: S3Object) {}

  async write(chunk: Buffer, signal: AbortSignal): Promise<void> {
    for (let rest = chunk; rest.length > 0;) {
      if (this.filled === partBytes(this.etags.length)) await this.sendPart(signal);
      if (this.part.length !== partBytes(this.etags.length)) this.part = Buffer.allocUnsafe(partBytes(this.etags.length));
      const copied = rest.copy(this.part, this.filled);
      this.hash.update(rest.subarray(0, copied));
      this.filled += copied;
      rest = rest.subarray(copied);
    }
  }

  async finish(signal: AbortSignal): Promise<void> {
    if (this.uploadId === '') {
      const { etag } = await this.object.ask({ method: 'PUT', query: {}, ...this.takePart(), signal });
      if (etag === '') throw notS3('an ETag');
      return;
    }
    await this.sendPart(signal);
    const parts = this.etags.map((etag, index) => `<Part><PartNumber>${index + 1}</PartNumber><ETag>${etag}</ETag></Part>`);
    const body = Buffer.from(`<CompleteMultipartUpload>${parts.join('')}</CompleteMultipartUpload>`);
    const { xml } = await this.object.ask({ method: 'POST', query: { uploadId: this.uploadId }, body, signal });
    if (!xml.includes('<CompleteMultipartUploadResult')) throw notS3('a confirmation');
  }

  /** Deletes the parts that were sent, which would otherwise cost money without being listed. */
  async abort(): Promise<void> {
    if (this.uploadId === '') return;
    await this.object.ask({ method: 'DELETE', query: { uploadId: this.uploadId }, body: NOTHING, signal: AbortSignal.timeout(ABORT_MS) });
  }

  private async sendPart(signal: AbortSignal): Promise<void> {
    if (this.etags.length === PARTS_MAX) throw new Fault('invalid', 'The backup is too large for an upload to S3: the limit is 703GiB');
    this.uploadId ||= elementOf((await this.object.ask({ method: 'POST', query: { uploads: '' }, body: NOTHING, signal })).xml, 'UploadId');
    if (this.uploadId === '') throw notS3('an upload ID');
    const query = { partNumber: String(this.etags.length + 1), uploadId: this.uploadId };
    const { etag } = await this.object.ask({ method: 'PUT', query, ...this.takePart(), signal });
    if (!/^[^<>&]{1,256}$/.test(etag)) throw notS3('a valid ETag');
    this.etags.push(etag);
  }

  private takePart(): Pick<S3Request, 'body' | 'hash'> {
    const taken = { body: this.part.subarray(0, this.filled), hash: this.hash.digest('hex') };
    this.filled = 0;
    this.hash = createHash('sha256');
    return taken;
  }
}

const notS3 = (missing: string): Fault => new Fault('unavailable', `The backup target answered without ${missing}. Is it an S3 server?`);
