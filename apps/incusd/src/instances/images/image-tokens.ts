import { createHash, randomBytes, timingSafeEqual } from 'node:crypto';
import { Inject, Injectable } from '@nestjs/common';
import { Fault } from '@incus/base/fault.js';
import { requireAtMost } from '@incus/api/values/list-limits.js';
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

const LIFETIME_MS = 3_600_000;
/** Tokens are kept in memory, so a project has a limited number of them, each of a limited size. */
const UNUSED_MAX = 1_000;
const PUSHED_CHARACTERS_MAX = 64 * 1024;

/**
 * Secrets that let a stranger see one image, or upload it, once and within an hour.
 *
 * The first use ends the token's operation; the secret goes on working for a moment. A token whose operation was
 * cancelled by hand is treated alike, as in Incus.
 */
@Injectable()
export class ImageTokens {
  private readonly tokens = new Set<Token>();

  constructor(@Inject(OperationsService) private readonly operations: OperationsService) {}

  /** @throws Fault `too-many`, `invalid` */
  create(caller: Caller, fingerprint: string, pushed?: PushedImage): Operation {
    const unused = [...this.tokens].filter(({ project, operation }) => project === caller.project && !operation.isFinal);
    if (unused.length >= UNUSED_MAX)
      throw new Fault('too-many', `This project has ${UNUSED_MAX} unused secrets of images. Cancel their operations, or try again later`);
    requireAtMost('characters in the description of an image', JSON.stringify([fingerprint, pushed]).length, PUSHED_CHARACTERS_MAX);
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
      // Anybody who creates images gets a token for the upload of any fingerprint, so it must not show that image.
      const isForThis = project === undefined ? token.pushed === undefined : token.project === project;
      const isMeant = isForThis && token.fingerprint.startsWith(fingerprint);
      if (!isMeant || !timingSafeEqual(token.secret, given)) continue;
      if (!token.operation.isFinal) token.operation.cancel();
      return { pushed: token.pushed };
    }
    return undefined;
  }

  private keep(token: Token): void {
    this.tokens.add(token);
    const forget = (): void => void this.tokens.delete(token);
    const expiry = clock.after(LIFETIME_MS, () => {
      forget();
      token.operation.cancel();
    });
    void token.operation.done.then(() => {
      clearTimeout(expiry);
      clock.after(KEPT_AFTER_USE_MS, forget);
    });
  }
}

const digest = (secret: string): Buffer => createHash('sha256').update(secret).digest();

const wireOf = (pushed: PushedImage): Record<string, unknown> => ({
  aliases: pushed.aliases,
  expires_at: pushed.expiresAt,
  properties: pushed.properties,
  public: pushed.public,
});
