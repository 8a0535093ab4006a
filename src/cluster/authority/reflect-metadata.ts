/** Import this module before @peculiar/x509, which needs it. esbuild would run a directly imported CommonJS package too late. */
import "reflect-metadata";
