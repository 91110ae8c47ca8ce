/** Decides when people hear about a certificate. CAs send no mail about an expiry, so this is the only warning. Pure. */
import type { NotificationDraft } from '../../../cluster/notifications/notification.ts';
import { dayMs, importAgain, minuteMs } from './plan-certificate.ts';
import type { CertificateRecord } from './stored.ts';

/** Each rise is notified once, and so is the return to `none`. */
const levels = { none: 0, early: 1, soon: 2, expired: 3 };

function levelOf({ certificate, failure, unusedSinceMs, alerted = 0 }: CertificateRecord, nowMs: number): number {
  if (unusedSinceMs !== undefined) return levels.none;
  const lifeMs = certificate === undefined ? Number.POSITIVE_INFINITY : certificate.untilMs - certificate.fromMs;
  const leftMs = (certificate?.untilMs ?? Number.POSITIVE_INFINITY) - nowMs;
  const isOwn = certificate?.source === 'own';
  if (failure === undefined && !isOwn) return levels.none;
  if (leftMs <= 0) return levels.expired;
  if (leftMs <= Math.min(7 * dayMs, lifeMs / 8)) return levels.soon;
  if (isOwn && leftMs <= Math.min(30 * dayMs, lifeMs / 3)) return levels.early;
  if (failure === undefined) return levels.none;
  // A short outage of the CA, or records that were just created, need no operator.
  const hasLasted = nowMs - failure.sinceMs >= Math.min(60 * minuteMs, lifeMs / 50);
  return hasLasted || alerted > 0 ? levels.early : levels.none;
}

/** Returns the notification that is due, if any, with the record that must be stored together with it. */
export function dueAlert(
  record: CertificateRecord,
  nowMs: number,
): { record: CertificateRecord; drafts: NotificationDraft[] } | null {
  const { service, domain, certificate, failure, alerted = levels.none } = record;
  const level = levelOf(record, nowMs);
  if (level === alerted) return null;
  const expiresAt = certificate === undefined ? null : new Date(certificate.untilMs).toISOString();
  const expiry = `${level === levels.expired ? 'expired' : 'expires'} at ${expiresAt}`;
  const name = `${domain} (${service})`;
  const describe = (): [NotificationDraft['type'], string] => {
    if (record.unusedSinceMs !== undefined) return ['domain.recovered', `${name} no longer needs a certificate`];
    if (level === levels.none) return ['domain.recovered', `${name} has a valid certificate, which ${expiry}`];
    if (failure === undefined)
      return ['domain.expiring', `your own certificate of ${name} ${expiry}. Next: ${importAgain(domain)}`];
    const what = certificate ? `the certificate of ${name} ${expiry} and is not renewed` : `${name} has no certificate`;
    return [
      level === levels.early ? 'domain.failing' : 'domain.expiring',
      `${what}: ${failure.seen}. Next: ${failure.next}`,
    ];
  };
  const [type, text] = describe();
  const notifies = level > alerted || level === levels.none;
  const drafts = notifies ? [{ type, subject: service, text, data: { service, domain, expiresAt } }] : [];
  return { record: { ...record, alerted: level || undefined }, drafts };
}
