package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"conclave/conformance/cluster"
)

// Each program in generated/ prints the name and the result of these steps.
const (
	everywhere = `openapi 3.1.0 listApplications bank dryRun bank/accounts/acme call 70 repeated true lookup 70 null true refused 422
		query 70 events true wrap true open 150 history true block true keys 70 changes put putEntry 1 getEntry 410 deleteEntry true `
	withProofs = "verify acme receipt true endorse true proof 70 extract true"
)

// TestGenerated calls every route with clients that were generated from the OpenAPI document. A program's arguments are the routes'
// URL, and whether the cluster has proofs.
func TestGenerated(t *testing.T) {
	java := func(library string) []string {
		directory := cluster.Installed("clients/" + library)
		return []string{"java", "-cp", directory + "/classes:" + directory + "/lib/*", "Routes"}
	}
	require.Contains(t, words(read(t, "generated/okhttp-gson/Library.java")), words(manualBlock(t, "http.md", "Generate a client", "java")))
	t.Run("DeployedTypes", deployedTypes)
	for name, program := range map[string][]string{
		"JavaWithGson": java("okhttp-gson"), "JavaWithJackson": java("native"), "Go": {cluster.Installed("clients/routes")},
		"TypeScript": {"node", cluster.Installed("clients/typescript/routes.js")},
	} {
		t.Run(name, func(t *testing.T) {
			bank := withInvoices(cluster.StartBank(t))
			bank.Seal("bids/")
			url, expected := bank.URL("--allow-calls", "--timeout", "1m")+apiRoot, everywhere
			for _, methods := range parseDocument(t, cluster.Get(url+"/openapi.json")).Paths {
				for _, operation := range methods {
					require.Contains(t, strings.Fields(everywhere+withProofs), operation.OperationID)
				}
			}
			if cluster.ToleratesLies() {
				expected += withProofs
			}
			output := succeeds(t, command(t, program[0], append(program[1:], url, fmt.Sprint(cluster.ToleratesLies()))...))
			require.Equal(t, words(expected), words(output))
		})
	}
}

// deployedTypes compiles a program with the types that the gateway gives its deployed applications.
func deployedTypes(t *testing.T) {
	bank, directory := withInvoices(cluster.StartBank(t)), t.TempDir()
	modules, program := cluster.Installed("generated/node_modules"), filepath.Join(directory, "typed.ts")
	require.NoError(t, os.Symlink(modules, filepath.Join(directory, "node_modules")))
	write(t, program, read(t, "generated/deployed/typed.ts"))
	succeeds(t, command(t, modules+"/.bin/openapi-typescript", bank.URL()+apiRoot+"/openapi.json", "-o", filepath.Join(directory, "schema.d.ts")))
	succeeds(t, command(t, modules+"/.bin/tsc", "--noEmit", "--strict", "--skipLibCheck", "--target", "es2022", "--module", "nodenext", program))
}

func withInvoices(c *cluster.Cluster) *cluster.Cluster {
	c.Deploy("invoices", "../../examples/modules/invoices.wasm", `{"banks":[]}`)
	return c
}
