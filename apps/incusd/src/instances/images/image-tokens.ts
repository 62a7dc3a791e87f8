import { createHash, randomBytes, timingSafeEqual } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import type { ImageAlias } from '@incus/api/images/image.js';
import { type Caller, link } from '../../core/access/caller.js';
import { clock } from '../../core/clock.js';
import { lifecycleEvent } from '../../core/events/event-hub.js';
import type { Operation } from '../../core/operations/operation.js';
import { OperationsService } from '../../core/operations/operations.service.js';

/** What was asked for an image before somebody else uploads it. */
export interface PushedImage {
  readonly aliases: readonly ImageAlias[];
  readonly expiresAt: string;
  readonly properties: Readonly<Record<string, string>>;
  readonly public: boolean;
}

interface Token {
  readonly secret: Buffer;
  readonly project: string;
  readonly fingerprint: string;
  readonly operation: Operation;
  readonly pushed: PushedImage | undefined;
}

export interface UsedToken {
  /** Undefined: the token was made for a download. */
  readonly pushed: PushedImage | undefined;
}

/**
 * Whoever has the secret looks at the image first and fetches its files then, in a cluster from another member: both must
 * work, on busy machines too. In milliseconds.
 */
const KEPT_AFTER_USE_MS = 60_000;

/**
 * Secrets that let a stranger see one image, or upload it, once.
 *
 * The first use ends the token's operation; the secret goes on working for a moment. A token whose operation was
 * cancelled by hand is treated alike, as in Incus.
 */
@Injectable()
export class ImageTokens {
  private readonly tokens = new Set<Token>();

  constructor(@Inject(OperationsService) private readonly operations: OperationsService) {}

  create(caller: Caller, fingerprint: string, pushed?: PushedImage): Operation {
    const secret = randomBytes(32).toString('hex');
    const operation = this.operations.begin(caller, {
      class: 'token',
      description: 'Image download token',
      project: caller.project,
      resources: { images: [link(caller.project, 'images', fingerprint)] },
      metadata: { ...(pushed === undefined ? {} : wireOf(pushed)), secret },
      announced: lifecycleEvent(caller, {
        action: 'image-secret-created',
        path: ['images', fingerprint],
        project: caller.project,
        name: fingerprint,
      }),
    });
    this.keep({ secret: digest(secret), project: caller.project, fingerprint, operation, pushed });
    return operation;
  }

  /**
   * Uses up the token of that secret, when there is one for the image.
   *
   * @param project Where an upload is to go. Undefined: the image is only read, and whoever fetches it for an instance of another
   * project does not say which.
   */
  use(project: string | undefined, fingerprint: string, secret: string): UsedToken | undefined {
    if (secret === '' || fingerprint === '') return undefined;
    const given = digest(secret);
    for (const token of this.tokens) {
      const isMeant = (project === undefined || token.project === project) && token.fingerprint.startsWith(fingerprint);
      if (!isMeant || !timingSafeEqual(token.secret, given)) continue;
      if (!token.operation.isFinal) token.operation.cancel();
      return { pushed: token.pushed };
    }
    return undefined;
  }

  private keep(token: Token): void {
    this.tokens.add(token);
    const forget = (): void => void this.tokens.delete(token);
    void token.operation.done.then(() => clock.after(KEPT_AFTER_USE_MS, forget));
  }
}

const digest = (secret: string): Buffer => createHash('sha256').update(secret).digest();

const wireOf = (pushed: PushedImage): Record<string, unknown> => ({
  aliases: pushed.aliases,
  expires_at: pushed.expiresAt,
  properties: pushed.properties,
  public: pushed.public,
});
