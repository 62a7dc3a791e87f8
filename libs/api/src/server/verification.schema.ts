import { flag, struct } from '../values/go-json.schema.js';
import type { VerificationPost } from './verification.js';

export const VerificationPostSchema = struct<VerificationPost>({ repair: flag });
