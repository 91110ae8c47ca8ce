CREATE TABLE "orders" (
	"id" serial PRIMARY KEY NOT NULL,
	"item" text NOT NULL,
	"shipped" boolean DEFAULT false NOT NULL
);
