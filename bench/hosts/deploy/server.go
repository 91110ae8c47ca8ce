// The single binary of the benchmark: a web application with metrics and clients for cloud services.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"text/template"

	"github.com/aws/aws-sdk-go/aws/session"
	"github.com/aws/aws-sdk-go/service/dynamodb"
	"github.com/aws/aws-sdk-go/service/s3"
	"github.com/aws/aws-sdk-go/service/ses"
	"github.com/aws/aws-sdk-go/service/sns"
	"github.com/aws/aws-sdk-go/service/sqs"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

func main() {
	cloud := session.Must(session.NewSession())
	clients := []any{s3.New(cloud), sqs.New(cloud), ses.New(cloud), sns.New(cloud), dynamodb.New(cloud)}
	page := template.Must(template.New("").Parse("{{range .}}{{.ServiceName}}\n{{end}}"))
	http.HandleFunc("/clients", func(w http.ResponseWriter, _ *http.Request) { page.Execute(w, clients) })
	http.Handle("/metrics", promhttp.Handler())
	http.HandleFunc("/healthz", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	http.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "binary VERSION") })
	// Each version adds routes here.
	log.Fatal(http.ListenAndServe(":"+os.Getenv("PORT"), nil))
}
