import { z } from 'zod';
import type { AuthLoginLinksPost, AuthLoginPost, AuthPasskeysPost } from './auth-login.js';
import { onlyFields, struct, text } from '../values/go-json.schema.js';

const linkFields = { identity: text, expiry: text };
export const AuthLoginLinksPostSchema = onlyFields(Object.keys(linkFields), struct<AuthLoginLinksPost>(linkFields));

export const AuthLoginPostSchema = struct<Required<AuthLoginPost>>({ token: text, passkey: z.unknown().optional(), recovery_code: text });

export const AuthPasskeysPostSchema = struct<AuthPasskeysPost>({ name: text, response: z.unknown().optional() });
