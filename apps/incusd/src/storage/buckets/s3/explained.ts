import { Fault } from '@incus/base/fault.js';
import { NewerFormat } from '@incus/base/stored-formats.js';
import { S3Error } from '../protocol/s3-error.js';

export type LogError = (fields: Record<string, unknown>, message: string) => void;

/** What an S3 client learns of an error. The details of an unexpected one go to the log. */
export function explained(error: unknown, logError: LogError): S3Error {
  if (error instanceof S3Error) return error;
  if (error instanceof NewerFormat) return new S3Error('NotImplemented', error.message);
  const { code } = error as NodeJS.ErrnoException;
  if (code === 'EDQUOT') return new S3Error('QuotaExceeded', 'The bucket has reached its size');
  if (code === 'ENOSPC') return new S3Error('InsufficientStorage', 'The volume of the bucket or its storage pool is full');
  if (error instanceof Fault && error.kind === 'unavailable') return new S3Error('ServiceUnavailable', error.message);
  logError({ err: error }, 'could not serve an S3 request');
  return new S3Error('InternalError', "The request failed. The server's log has the details");
}
