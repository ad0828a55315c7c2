// Command monitoring reads a PodMonitor or a PrometheusRule as JSON, and fails unless it fits the Prometheus Operator's type.
package main

import (
	"errors"
	"io"
	"log"
	"os"

	operator "github.com/prometheus-operator/prometheus-operator/pkg/apis/monitoring/v1"
	"sigs.k8s.io/json"
)

func main() {
	kinds := map[string]any{"PodMonitor": &operator.PodMonitor{}, "PrometheusRule": &operator.PrometheusRule{}}
	text, readErr := io.ReadAll(os.Stdin)
	unknownFields, err := json.UnmarshalStrict(text, kinds[os.Args[1]])
	if err := errors.Join(readErr, err, errors.Join(unknownFields...)); err != nil {
		log.Fatal(err)
	}
}
