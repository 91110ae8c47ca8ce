/** The table of media types that `send` uses. The package has no types of its own. */
declare module 'mime-types' {
  export function contentType(extension: string): string | false;
}
