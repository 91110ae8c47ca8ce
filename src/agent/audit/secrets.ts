/** Redacts likely secrets from text and command lines, for the audit log and the support bundle. Pure. */

const names = 'pass(?:word|wd|phrase)?|secret|token|credential|authorization|api[-_]?key|private[-_]?key';
const secretName = new RegExp(names, 'i');
const secretAssignment = new RegExp(
  `((?:${names})s?\\\\?["']?\\s*[:=]\\s*\\\\?)("(?:[^"\\\\]|\\\\.)*"|'[^']*'|["']?[^\\s"',}]+)`,
  'gi',
);
const hidden = '***';

/** @param instead the replacement for each secret */
export function withoutSecrets(text: string, instead: string): string {
  return (
    text
      // Keep certificates, which only identify. Remove private keys, even if they are truncated at either end.
      .replace(/-----BEGIN [A-Z ]*PRIVATE KEY-----[\s\S]*?(-----END [A-Z ]*PRIVATE KEY-----|$)/g, instead)
      .replace(/^[\s\S]{0,8000}?-----END [A-Z ]*PRIVATE KEY-----/, instead)
      .replace(/\bCC1\.[^\s'"\\]+/g, instead) // A join token.
      .replace(/\b[A-Z2-9]{4}(-[A-Z2-9]{4}){7}\b/g, instead) // The recovery key.
      .replace(/(:\/\/[^\s:/@]*:)[^\s/@]+@/g, `$1${instead}@`)
      .replace(/\b((?:basic|bearer|negotiate)\s+)[^\s'"\\,]+/gi, `$1${instead}`)
      .replace(secretAssignment, (match, name: string, value: string) => {
        if (/^["']?(basic|bearer|negotiate)\b/i.test(value)) return match; // Already redacted; keep the scheme.
        const quote = /^(["']).*\1$/s.test(value) ? value[0] : '';
        return `${name}${quote}${instead}${quote}`;
      })
  );
}

/**
 * Formats a command as one redacted line. A secret that looks like any other argument remains. Secrets belong on
 * standard input, because `ps` shows arguments to all users.
 */
export function redactCommand(argv: readonly string[]): string {
  let after = false;
  const words = argv.map((word) => {
    const isValue = after && !word.startsWith('-');
    after = /^--?[^=\s]+$/.test(word) && secretName.test(word);
    return isValue ? hidden : redactArgument(word);
  });
  return words.map((word) => (/^[\w@%+=:,./*-]+$/.test(word) ? word : JSON.stringify(word))).join(' ');
}

/** Also removes all PEM data, which is long and uninformative in a command line. */
function redactArgument(word: string): string {
  const rest = word
    .replace(/-----BEGIN [\s\S]*/, hidden)
    .replace(/([\w-]+)=("[^"]*"|'[^']*'|[^\s;&|]+)/g, (match, name: string) =>
      secretName.test(name) ? `${name}=${hidden}` : match,
    );
  return withoutSecrets(rest, hidden);
}
