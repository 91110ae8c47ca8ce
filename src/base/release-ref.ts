/** The check of a `ReleaseRef` in records and responses. It keeps the fields that a newer build adds (P11). */
import { z } from 'zod';

export const releaseRefSchema = z.looseObject({ buildHash: z.string(), version: z.string(), gitCommit: z.string() });
